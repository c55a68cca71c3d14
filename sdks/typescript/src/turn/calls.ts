/**
 * Calls that an action makes inside its turn. They are numbered in the order in which the action makes them, so that a
 * turn that is run again makes the same calls under the same ids.
 */
import { createHash } from "node:crypto";

import { onAbort } from "../abort.js";
import { addressText, checkedAddress } from "../address.js";
import type { AnyAction } from "../definition.js";
import { toMillis } from "../duration.js";
import { cancelledByCaller, CallboardError, Code, errorFromWire } from "../errors.js";
import type { CallError, Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { ActorAddress, CallOptions } from "../invoker.js";
import type { Execution } from "./execution.js";
import { withTrace } from "./outputs.js";
import { attributeError } from "./unawaited-errors.js";

/** An outgoing call from a turn. */
export interface CallRequest {
  /** The call's position among the turn's calls, starting at 0. */
  readonly index: number;
  readonly target: ActorAddress;
  readonly action: AnyAction;
  /** The argument before encoding. */
  readonly argument: unknown;
  readonly payload: Payload | undefined;
  /** The call's timeout; 0 means the turn's timeout. */
  readonly timeoutMs: number;
  readonly metadata: Readonly<Record<string, string>>;
  /** An explicit request id; empty if the node derives the id from the turn's request id. */
  readonly requestId: string;
}

/**
 * Assigns request ids that are stable across turns, so that a retried saga step repeats the same calls.
 *
 * Call number I gets the id `PREFIX/I`. If the call fails, for example with a crash, the node may store the error as
 * the outcome for that id. A retry with the same id would get the same error, so it needs a new id. After R such
 * failures, the call gets the id `PREFIX/I/R`.
 */
export interface CallIdScheme {
  readonly prefix: string;
  /** How many times each call has needed a new id so far, by call number. */
  readonly again: Readonly<Record<string, number>>;
  /** Returns true if a retry after this error needs a new id. */
  readonly needsNewId: (error: CallboardError) => boolean;
  /** Collects the numbers of the calls that need a new id. */
  readonly callsNeedingNewId: Set<number>;
  next: number;
}

/** The metadata entry with a call's idempotency key, which stays the same when the call gets a new request id. */
const KEY_ENTRY = "callboard-key";
const HASH_DIGITS = 8;
/**
 * The index of a turn's first query or log read. Reads are numbered separately: a repeated turn may read another number
 * of pages, which must not change the ids of its other calls.
 */
export const FIRST_READ_INDEX = 1_000_000;

/** The result of a call. */
export type CallOutcome =
  | { readonly case: "reply"; readonly value: Payload | undefined }
  | { readonly case: "error"; readonly value: CallError };

interface Pending {
  readonly leaveSignal: () => void;
  readonly target: ActorAddress;
  readonly action: AnyAction;
  /** The id scheme of the call and its number in that scheme, if one was active. */
  readonly named: { readonly naming: CallIdScheme; readonly number: number } | undefined;
  readonly resolve: (reply: unknown) => void;
  readonly reject: (error: unknown) => void;
  reply?: Promise<unknown>;
}

/** The calls of one turn. */
export class TurnCalls {
  readonly #execution: Execution;
  #pending: Map<number, Pending> | undefined;
  #next = 0;
  #nextRead = FIRST_READ_INDEX;
  /** The id scheme for further calls; undefined to derive ids from the turn. */
  naming: CallIdScheme | undefined;

  constructor(execution: Execution) {
    this.#execution = execution;
  }

  /** Makes a call and waits for its reply. */
  make(target: ActorAddress, action: AnyAction, argument: unknown, options: CallOptions = {}): Promise<unknown> {
    const execution = this.#execution;
    if (execution.ended || execution.aborted !== undefined) {
      return Promise.reject(execution.endedError());
    }
    if (options.idempotencyKey !== undefined) {
      return Promise.reject(
        new CallboardError(
          Code.INVALID_ARGUMENT,
          "INVALID_ARGUMENT",
          "A call inside a turn cannot have an idempotencyKey, because its id is derived from the turn's. Remove the option.",
        ),
      );
    }
    if (options.onReplyMetadata !== undefined) {
      return Promise.reject(new TypeError("A call inside a turn cannot receive reply metadata. Remove the onReplyMetadata option."));
    }
    if (options.signal?.aborted === true) {
      return Promise.reject(cancelledByCaller(options.signal));
    }
    const naming = action.query ? undefined : this.naming;
    const named = naming && { naming, number: naming.next++ };
    const key = named && `${named.naming.prefix}/${named.number}`;
    const request: CallRequest = {
      index: action.query ? this.#nextRead++ : this.#next,
      target: checkedAddress(target),
      action,
      argument,
      payload: action.input.encode(argument) as Payload | undefined,
      timeoutMs: options.timeout === undefined ? 0 : Math.max(1, toMillis(options.timeout)),
      metadata: { ...withTrace(options.metadata, execution.trace), ...(key && { [KEY_ENTRY]: key }) },
      requestId: action.query ? "" : named === undefined ? this.#derivedId() : idOf(named.naming, named.number),
    };
    this.#next += action.query ? 0 : 1;
    const leaveSignal = onAbort(options.signal, () => this.#take(request.index)?.reject(cancelledByCaller(options.signal)));
    const reply = new Promise<unknown>((resolve, reject) => {
      (this.#pending ??= new Map()).set(request.index, { target, action, named, leaveSignal, resolve, reject });
    });
    (this.#pending?.get(request.index) as Pending).reply = reply;
    // An action may return without awaiting its call. The resulting rejection must not crash the process.
    reply.catch((error: object) => attributeError(execution.spec, error));
    execution.environment.call(execution, request);
    return reply;
  }

  /** Resolves or rejects a pending call. Ignores late and unknown results. */
  settle(index: number, outcome: CallOutcome): void {
    const pending = this.#take(index);
    if (pending === undefined) {
      return;
    }
    if (outcome.case === "error") {
      const error = errorFromWire(outcome.value);
      if (pending.named?.naming.needsNewId(error)) {
        pending.named.naming.callsNeedingNewId.add(pending.named.number);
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
          `The reply of "${pending.action.name}" cannot be decoded: ${String(error)}. The action did run.`,
          { cause: error },
        ),
      );
    }
  }

  /** True if any call is still pending. */
  get open(): boolean {
    return this.#pending !== undefined && this.#pending.size > 0;
  }

  /**
   * Waits until all calls have completed.
   *
   * @throws the error of the first call that fails.
   */
  async settled(): Promise<void> {
    while (this.open) {
      await Promise.all([...(this.#pending?.values() ?? [])].map(({ reply }) => reply));
    }
  }

  /** A list of the pending calls, for log messages. */
  get openNames(): string {
    return [...(this.#pending?.values() ?? [])].map(({ action, target }) => `${addressText(target)}.${action.name}`).join(", ");
  }

  /** Rejects all pending calls with an error. */
  failAll(error: CallboardError): void {
    const pending = this.#pending;
    this.#pending = undefined;
    pending?.forEach(({ leaveSignal, reject }) => {
      leaveSignal();
      reject(error);
    });
  }

  /**
   * The idempotency key of the call that this turn serves. It stays the same when the call is retried under a new
   * request id.
   */
  get key(): string {
    const { metadata, requestId } = this.#execution.spec;
    return metadata[KEY_ENTRY] ?? requestId;
  }

  /**
   * Derives the next call's request id from the turn's idempotency key. Without such a key, returns "" so that the node
   * derives the id.
   */
  #derivedId(): string {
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

function idOf({ prefix, again }: CallIdScheme, number: number): string {
  const retries = again[number] ?? 0;
  return `${prefix}/${number}${retries === 0 ? "" : `/${retries}`}`;
}
