/**
 * The errors of calls. Every failed call rejects with a `CallboardError`. Its subclass `ActorError` is for errors that
 * come from an actor's own code.
 */
import { create } from "@bufbuild/protobuf";
import type { Any } from "@bufbuild/protobuf/wkt";

import type { Duration } from "./duration.js";
import { toMillis } from "./duration.js";
import type { CallError } from "./gen/callboard/type/v1/type_pb.js";
import { CallErrorSchema, Retry } from "./gen/callboard/type/v1/type_pb.js";

/** The canonical gRPC status codes. */
export const Code = {
  OK: 0,
  CANCELLED: 1,
  UNKNOWN: 2,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
} as const;

/** One of the canonical gRPC status codes. */
export type Code = (typeof Code)[keyof typeof Code];

/**
 * Whether a failed call may be retried: "never", "safe" (with any request id), or "same-id" (only with the same request
 * id).
 */
export type RetryAdvice = "never" | "safe" | "same-id";

/** The options of an `ActorError`. */
export interface ActorErrorFacts extends ErrorFacts {
  /**
   * Set to true, or to a delay, if the same call may succeed later. A waiting caller then retries until its deadline,
   * and a one-way call is retried according to the action's retry policy. Without this option, the error is the call's
   * final result.
   */
  readonly tryAgain?: boolean | Duration;
}

/** The optional fields of an error, in addition to its code, reason and message. */
export interface ErrorFacts {
  /** Machine-readable details as strings, for example the limit that was exceeded. */
  readonly metadata?: Readonly<Record<string, string>>;
  /** Typed details. Create them with `anyPack` from @bufbuild/protobuf/wkt. */
  readonly details?: readonly Any[];
  /** The underlying error. It is never sent to callers. */
  readonly cause?: unknown;
}

/** Fields that only errors received from the server have. An action sets reply metadata with `ctx.setReplyMetadata`. */
interface ReceivedFacts {
  readonly crashed?: boolean;
  readonly replyMetadata?: Readonly<Record<string, string>>;
}

/** The error of a failed call. */
export class CallboardError extends Error {
  override readonly name: string = "CallboardError";
  /** The gRPC status code. */
  readonly code: number;
  /** A stable, machine-readable identifier, for example "MAILBOX_FULL". */
  readonly reason: string;
  /** Whether the call may be retried. */
  readonly retry: RetryAdvice;
  /** How long to wait before a retry, in milliseconds; 0 if the server gave no delay. */
  readonly retryAfterMs: number;
  /** True if an actor's own code raised the error; false if Callboard rejected the call or could not complete it. */
  readonly fromActor: boolean;
  /**
   * True if the actor's code threw an unexpected exception. In that case, it is unknown which effects the action had
   * outside Callboard.
   */
  readonly crashed: boolean;
  /** Machine-readable details as strings. */
  readonly metadata: Readonly<Record<string, string>>;
  /** Typed details. */
  readonly details: readonly Any[];
  /** The reply metadata that the action had set before it failed. */
  readonly replyMetadata: Readonly<Record<string, string>>;

  constructor(
    code: number,
    reason: string,
    message: string,
    facts: ErrorFacts & ReceivedFacts & { retry?: RetryAdvice; retryAfterMs?: number; fromActor?: boolean } = {},
  ) {
    super(message, facts.cause === undefined ? undefined : { cause: facts.cause });
    this.code = code;
    this.reason = reason;
    this.retry = facts.retry ?? "never";
    this.retryAfterMs = facts.retryAfterMs ?? 0;
    this.fromActor = facts.fromActor ?? false;
    this.crashed = facts.crashed ?? false;
    this.metadata = facts.metadata ?? {};
    this.details = facts.details ?? [];
    this.replyMetadata = facts.replyMetadata ?? {};
  }
}

/**
 * An error that an action throws on purpose. Throwing it discards the action's changes to state and tags. The caller
 * receives the error unchanged. Unless `tryAgain` is set, the error is stored as the call's result, so a retry receives
 * the same error.
 */
export class ActorError extends CallboardError {
  override readonly name = "ActorError";

  constructor(code: Code, reason: string, message: string, facts: ActorErrorFacts & ReceivedFacts = {}) {
    const { tryAgain = false, ...rest } = facts;
    const retryFacts = { retry: "safe", retryAfterMs: typeof tryAgain === "boolean" ? 0 : toMillis(tryAgain) } as const;
    super(code, reason, message, { ...rest, ...(tryAgain === false ? {} : retryFacts), fromActor: true });
  }
}

const RETRY_FROM_WIRE = new Map<number, RetryAdvice>([
  [Retry.SAFE, "safe"],
  [Retry.SAME_ID, "same-id"],
]);

/** Converts a protocol error to a `CallboardError`. @internal */
export function errorFromWire(error: CallError): CallboardError {
  const { details, crashed, replyMetadata } = error;
  // The order on the wire is random, and a workflow's replay must see the same one.
  const metadata = Object.fromEntries(Object.entries(error.metadata).sort(([one], [other]) => (one < other ? -1 : 1)));
  if (error.fromActor) {
    const tryAgain = error.retry === Retry.SAFE && error.retryAfterMs;
    return new ActorError(error.code as Code, error.reason, error.message, { metadata, details, crashed, tryAgain, replyMetadata });
  }
  return new CallboardError(error.code, error.reason, error.message, {
    metadata,
    details,
    replyMetadata,
    retry: RETRY_FROM_WIRE.get(error.retry) ?? "never",
    retryAfterMs: error.retryAfterMs,
  });
}

/**
 * Converts a value that an action threw to a protocol error.
 *
 * - A `CallboardError` is normally passed on unchanged, even if it came from an actor that the turn called.
 * - If the action itself made an invalid request, the error gets the code INTERNAL. Otherwise it would look like the
 *   caller's mistake.
 * - Any other value becomes ACTION_ERROR. The stack trace is left out, because only operators may see it.
 *
 * @internal
 */
export function errorToWire(thrown: unknown, fromActor = true): CallError {
  const isOwnMistake = fromActor && isInvalidRequest(thrown);
  // Report this as ACTION_ERROR. The original reason would wrongly tell the caller that the caller's own argument was
  // invalid and that nothing ran.
  if (isOwnMistake && thrown.reason === "INVALID_ARGUMENT_PAYLOAD") {
    return errorToWire(`a call that it made was rejected with ${thrown.reason}: ${thrown.message}`);
  }
  if (isCallboardError(thrown)) {
    return create(CallErrorSchema, {
      // A workflow can pass on the code of a step's exception, such as "ENOENT".
      code: isOwnMistake || !Number.isInteger(thrown.code) || thrown.code < 0 ? Code.INTERNAL : thrown.code,
      reason: thrown.reason,
      message: thrown.message,
      retry: thrown.fromActor && thrown.retry !== "never" ? Retry.SAFE : Retry.NEVER,
      retryAfterMs: thrown.fromActor ? thrown.retryAfterMs : 0,
      fromActor,
      crashed: fromActor && isCrash(thrown),
      // JavaScript callers can pass any value, and a value that is not a string must not hide the error.
      metadata: Object.fromEntries(Object.entries(thrown.metadata).map(([name, value]) => [name, String(value)])),
      details: [...thrown.details],
    });
  }
  const text = thrown instanceof Error ? `${thrown.name}: ${thrown.message}` : String(thrown);
  return create(CallErrorSchema, {
    code: Code.INTERNAL,
    reason: "ACTION_ERROR",
    message: `The action failed: ${text.replace(/\.$/, "")}. State and tags are unchanged; a retry with the same request id gets the same error.`,
    retry: Retry.NEVER,
    fromActor: true,
    crashed: true,
  });
}

/**
 * Returns true if the action made a call that Callboard rejected as invalid. PAYLOAD_TOO_LARGE does not count despite
 * its code INVALID_ARGUMENT, because it can also mean that an action's reply was too large.
 */
function isInvalidRequest(thrown: unknown): thrown is CallboardError {
  return isCallboardError(thrown) && isCrash(thrown) && thrown.code === Code.INVALID_ARGUMENT && thrown.reason !== "PAYLOAD_TOO_LARGE";
}

/**
 * Returns true if an action failed with anything but a deliberate `ActorError`: an exception, an unhandled error from
 * Callboard, or the crash of an actor that it called. @internal
 */
export function isCrash(thrown: unknown): boolean {
  return !isCallboardError(thrown) || !thrown.fromActor || thrown.crashed;
}

/** Returns the message of a thrown value. @internal */
export function messageOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}

/**
 * Returns true if the value is a `CallboardError`. Unlike `instanceof`, it also recognises errors from another
 * installed copy of this SDK.
 */
export function isCallboardError(value: unknown): value is CallboardError {
  if (value instanceof CallboardError) {
    return true;
  }
  return (
    value instanceof Error &&
    (value.name === "ActorError" || value.name === "CallboardError") &&
    typeof (value as Partial<CallboardError>).reason === "string" &&
    typeof (value as Partial<CallboardError>).code === "number"
  );
}

/** Builds the error for a call that the caller's abort signal cancelled. @internal */
export function cancelledByCaller(signal: AbortSignal | undefined): CallboardError {
  return new CallboardError(
    Code.CANCELLED,
    "CANCELLED",
    "The caller cancelled the call. The action may have run; retry only with the same idempotency key.",
    { cause: signal?.reason },
  );
}

/** Builds the error for an argument that cannot be decoded. @internal */
export function badArgument(action: string, why: string, cause?: unknown): CallboardError {
  return new CallboardError(
    Code.INVALID_ARGUMENT,
    "INVALID_ARGUMENT_PAYLOAD",
    `The argument of "${action}" cannot be read: ${why}. The action did not run; correct the argument.`,
    { cause },
  );
}

/** Builds the error for a stored state that cannot be decoded. @internal */
export function stateUnreadable(actor: string, cause: unknown): CallboardError {
  return new CallboardError(
    Code.INTERNAL,
    "STATE_UNREADABLE",
    `The state of ${actor} cannot be read: ${messageOf(cause)}. The action did not run, and the state is unchanged; ` +
      "deploy code that can read it, or add a migration.",
    { cause },
  );
}
