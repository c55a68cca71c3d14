/**
 * Calls that an action makes inside its turn. They are numbered in the order in which the action makes them, so that a
 * turn that is run again makes the same calls under the same ids.
 */
import { createHash } from "node:crypto";

import { onAbort } from "../abort.js";
import { addressText, checkedAddress } from "../address.js";
import type { AnyAction } from "../definition.js";
import { toMillis } from "../duration.js";
import { callerGaveUp, CallboardError, Code, errorFromWire } from "../errors.js";
import type { CallError, Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { ActorAddress, CallOptions } from "../invoker.js";
import type { Execution } from "./execution.js";
import { withTrace } from "./outputs.js";
import { errorOf } from "./strays.js";

/** A call on its way out of a turn. */
export interface CallRequest {
  /** Counts the calls of the turn from 0. */
  readonly index: number;
  readonly target: ActorAddress;
  readonly action: AnyAction;
  /** The argument as the action gave it. */
  readonly argument: unknown;
  readonly payload: Payload | undefined;
  /** 0 means as long as the turn may take. */
  readonly timeoutMs: number;
  readonly metadata: Readonly<Record<string, string>>;
  /** The call's own id; empty for one that follows from the turn's. */
  readonly requestId: string;
}

/**
 * Names the calls of a turn by more than the turn, because another turn may make them again: `PREFIX/I` for the I-th one. An
 * outcome of no use is kept under its id like any other, so that the call needs a new id: `PREFIX/I/R` after R of them.
 */
export interface CallNaming {
  readonly prefix: string;
  /** How often each call had such an outcome. */
  readonly again: Readonly<Record<string, number>>;
  /** Whether an error is such an outcome. */
  readonly isUseless: (error: CallboardError) => boolean;
  /** Told of each call that had one. */
  readonly useless: Set<number>;
  next: number;
}

/** Metadata of a call: the key that it has under every one of its ids. */
const KEY_ENTRY = "callboard-key";
const HASH_DIGITS = 8;

/** The end of a call. */
export type CallOutcome =
  | { readonly case: "reply"; readonly value: Payload | undefined }
  | { readonly case: "error"; readonly value: CallError };

interface Pending {
  readonly leaveSignal: () => void;
  readonly target: ActorAddress;
  readonly action: AnyAction;
  /** How the call was named, and its number there. */
  readonly named: { readonly naming: CallNaming; readonly number: number } | undefined;
  readonly resolve: (reply: unknown) => void;
  readonly reject: (error: unknown) => void;
  reply?: Promise<unknown>;
}

/** The calls of one turn. */
export class TurnCalls {
  readonly #execution: Execution;
  #pending: Map<number, Pending> | undefined;
  #next = 0;
  /** How calls are named from now on; undefined for by the turn alone. */
  naming: CallNaming | undefined;

  constructor(execution: Execution) {
    this.#execution = execution;
  }

  /** Makes a call and waits for its reply. */
  make(target: ActorAddress, action: AnyAction, argument: unknown, options: CallOptions = {}): Promise<unknown> {
    const execution = this.#execution;
    if (execution.ended || execution.aborted !== undefined) {
      return Promise.reject(execution.over());
    }
    if (options.idempotencyKey !== undefined) {
      return Promise.reject(
        new CallboardError(
          Code.INVALID_ARGUMENT,
          "INVALID_ARGUMENT",
          "A call inside a turn takes no idempotencyKey: its id follows from the turn's. Leave it out.",
        ),
      );
    }
    if (options.onReplyMetadata !== undefined) {
      return Promise.reject(new TypeError("A call inside a turn gets no reply metadata. Leave onReplyMetadata out."));
    }
    if (options.signal?.aborted === true) {
      return Promise.reject(callerGaveUp(options.signal));
    }
    const { naming } = this;
    const named = naming && { naming, number: naming.next++ };
    const key = named && `${named.naming.prefix}/${named.number}`;
    const request: CallRequest = {
      index: this.#next,
      target: checkedAddress(target),
      action,
      argument,
      payload: action.input.encode(argument) as Payload | undefined,
      timeoutMs: options.timeout === undefined ? 0 : Math.max(1, toMillis(options.timeout)),
      metadata: { ...withTrace(options.metadata, execution.trace), ...(key && { [KEY_ENTRY]: key }) },
      requestId: named === undefined || key === undefined ? this.#ownName() : idOf(named.naming, named.number),
    };
    this.#next += 1;
    const leaveSignal = onAbort(options.signal, () => this.#take(request.index)?.reject(callerGaveUp(options.signal)));
    const reply = new Promise<unknown>((resolve, reject) => {
      (this.#pending ??= new Map()).set(request.index, { target, action, named, leaveSignal, resolve, reject });
    });
    (this.#pending?.get(request.index) as Pending).reply = reply;
    // An action may return without waiting for its call; that must not end the process.
    reply.catch((error: object) => errorOf(execution.spec, error));
    execution.world.call(execution, request);
    return reply;
  }

  /** Reports the end of a call. Late and unknown ones are ignored. */
  settle(index: number, outcome: CallOutcome): void {
    const pending = this.#take(index);
    if (pending === undefined) {
      return;
    }
    if (outcome.case === "error") {
      const error = errorFromWire(outcome.value);
      if (pending.named?.naming.isUseless(error)) {
        pending.named.naming.useless.add(pending.named.number);
      }
      pending.reject(error);
      return;
    }
    try {
      pending.resolve(pending.action.output.decode(outcome.value));
    } catch (error) {
      pending.reject(
        new CallboardError(
          Code.INTERNAL,
          "INVALID_REPLY_PAYLOAD",
          `The reply of "${pending.action.name}" cannot be read: ${String(error)}. The action did run.`,
          { cause: error },
        ),
      );
    }
  }

  /** True if a call is not answered yet. */
  get open(): boolean {
    return this.#pending !== undefined && this.#pending.size > 0;
  }

  /**
   * Waits until all calls are answered.
   *
   * @throws what the first of them failed with.
   */
  async settled(): Promise<void> {
    while (this.open) {
      await Promise.all([...(this.#pending?.values() ?? [])].map(({ reply }) => reply));
    }
  }

  /** The calls that are not answered yet, for people. */
  get openNames(): string {
    return [...(this.#pending?.values() ?? [])].map(({ action, target }) => `${addressText(target)}.${action.name}`).join(", ");
  }

  /** Ends all open calls with an error. */
  failAll(error: CallboardError): void {
    const pending = this.#pending;
    this.#pending = undefined;
    pending?.forEach(({ leaveSignal, reject }) => {
      leaveSignal();
      reject(error);
    });
  }

  /** The key of the call that this turn runs, the same however often it is made anew. */
  get key(): string {
    const { metadata, requestId } = this.#execution.spec;
    return metadata[KEY_ENTRY] ?? requestId;
  }

  /** A turn that runs under several ids in turn names its calls by what these have in common; else the node names them. */
  #ownName(): string {
    const { actor, metadata } = this.#execution.spec;
    const key = metadata[KEY_ENTRY];
    if (key === undefined) {
      return "";
    }
    const caller = createHash("sha256").update(`${actor.system}/${actor.type}/${actor.key}`).digest("hex");
    return `${key}/${this.#next}-${caller.slice(0, HASH_DIGITS)}`;
  }

  #take(index: number): Pending | undefined {
    const pending = this.#pending?.get(index);
    this.#pending?.delete(index);
    pending?.leaveSignal();
    return pending;
  }
}

function idOf({ prefix, again }: CallNaming, number: number): string {
  const useless = again[number] ?? 0;
  return `${prefix}/${number}${useless === 0 ? "" : `/${useless}`}`;
}
