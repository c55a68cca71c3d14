/**
 * The messages of a streaming action: takes them from its generator, as fast as the turn's window allows.
 */
import { setImmediate } from "node:timers/promises";

import type { AnyAction } from "../definition.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { Execution } from "./execution.js";

/** A message on its way out of a turn. */
export interface MessageOut {
  readonly payload: Payload | undefined;
  /** With the first message: what was attached before it. */
  readonly replyMetadata: Readonly<Record<string, string>> | undefined;
}

/** What a message takes from the window beside its data. */
const MESSAGE_COST = 64;
/** A generator that never waits gives the thread back so often, or nothing would be sent and no cancellation heard. */
const SLICE_MS = 10;

/** What a message takes from the window. */
export function costOf(payload: Payload | undefined): number {
  return (payload?.data.length ?? 0) + MESSAGE_COST;
}

/** True for what `for await` reads without a conversion. */
export function isAsyncIterable(value: unknown): value is AsyncIterable<unknown> {
  return typeof value === "object" && value !== null && Symbol.asyncIterator in value;
}

/** The stream of one turn. */
export class TurnStream {
  readonly #turn: Execution;
  #window: number;
  #first = true;
  #wake: (() => void) | undefined;

  constructor(turn: Execution) {
    this.#turn = turn;
    this.#window = turn.spec.windowBytes;
  }

  /** True while a message waits for its reader. */
  get held(): boolean {
    return this.#wake !== undefined;
  }

  /** The reader has read on. */
  grant(bytes: number): void {
    this.#window += bytes;
    this.#wake?.();
  }

  /** Runs what the action returned to its end. An abort leaves the loop, which runs the generator's `finally` blocks. */
  async run(action: AnyAction, returned: unknown): Promise<void> {
    const { signal, spec } = this.#turn;
    const messages = await returned;
    if (!isAsyncIterable(messages)) {
      throw new TypeError(`"${action.name}" streams: write it as an async generator (async *), and yield its messages`);
    }
    signal.addEventListener("abort", () => this.#wake?.(), { once: true });
    const isRead = spec.windowBytes > 0;
    let sliceMs = performance.now();
    for await (const message of messages) {
      if (isRead) {
        await this.#room();
      }
      // Before the message leaves: a test that has it may move its clock, and must find the turn held back then.
      if (performance.now() - sliceMs >= SLICE_MS) {
        // An abort does not wait for that: whoever has left a stream finds its `finally` blocks run.
        await setImmediate(undefined, { signal }).catch(() => undefined);
        sliceMs = performance.now();
      }
      signal.throwIfAborted();
      if (isRead) {
        this.#send(action.output.encode(message) as Payload | undefined);
      }
    }
    signal.throwIfAborted();
  }

  async #room(): Promise<void> {
    const turn = this.#turn;
    while (this.#window <= 0 && !turn.signal.aborted) {
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    this.#wake = undefined;
    turn.renew();
  }

  #send(payload: Payload | undefined): void {
    const turn = this.#turn;
    this.#window -= costOf(payload);
    turn.world.message(turn, { payload, replyMetadata: this.#first ? turn.replyMetadata : undefined });
    if (this.#first) {
      this.#first = false;
      turn.replyMetadata = undefined;
    }
  }
}
