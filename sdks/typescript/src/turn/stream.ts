/** Reads the messages of a streaming action from its generator, and sends them as the flow control window allows. */
import { setImmediate } from "node:timers/promises";

import type { AnyAction } from "../definition.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { Execution } from "./execution.js";

/** An outgoing message of a streaming action. */
export interface MessageOut {
  readonly payload: Payload | undefined;
  /** The reply metadata that was set before the first message. Only the first message has it. */
  readonly replyMetadata: Readonly<Record<string, string>> | undefined;
}

/** The window bytes that a message uses in addition to its data. */
const MESSAGE_COST = 64;
/**
 * How often to yield to the event loop. Otherwise a generator that never waits would prevent the host from sending
 * messages and receiving cancellations.
 */
const SLICE_MS = 10;

/** Returns the window bytes that a message uses. */
export function costOf(payload: Payload | undefined): number {
  return (payload?.data.length ?? 0) + MESSAGE_COST;
}

/** Returns true if the value is an async iterable. */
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

  /** Extends the window after the reader has consumed messages. */
  grant(bytes: number): void {
    this.#window += bytes;
    this.#wake?.();
  }

  /**
   * Runs the action's generator to completion. An abort leaves the loop, which runs the generator's `finally` blocks.
   */
  async run(action: AnyAction, returned: unknown): Promise<void> {
    const { signal, spec } = this.#turn;
    const messages = await returned;
    if (!isAsyncIterable(messages)) {
      throw new TypeError(`"${action.name}" is a streaming action: write it as an async generator (async *), and yield its messages`);
    }
    signal.addEventListener("abort", () => this.#wake?.(), { once: true });
    const isRead = spec.windowBytes > 0;
    let sliceMs = performance.now();
    for await (const message of messages) {
      if (isRead) {
        await this.#awaitWindow();
      }
      // Yield to the event loop before sending the message, not after. A test may advance its clock as soon as it
      // receives the message. By then the turn must be waiting for the window, which suspends its timeout.
      if (performance.now() - sliceMs >= SLICE_MS) {
        // End this wait immediately on an abort, so that the generator's `finally` blocks run before the reader
        // continues.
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

  async #awaitWindow(): Promise<void> {
    const turn = this.#turn;
    while (this.#window <= 0 && !turn.signal.aborted) {
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    this.#wake = undefined;
    turn.restartTimeout();
  }

  #send(payload: Payload | undefined): void {
    const turn = this.#turn;
    this.#window -= costOf(payload);
    turn.environment.message(turn, { payload, replyMetadata: this.#first ? turn.replyMetadata : undefined });
    if (this.#first) {
      this.#first = false;
      turn.replyMetadata = undefined;
    }
  }
}
