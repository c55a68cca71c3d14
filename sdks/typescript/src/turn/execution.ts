/**
 * Executes one turn: decodes the argument, runs the action, and builds the result. The host and the test kit share this
 * code, and differ only in how they deliver calls and read the time.
 *
 * A turn ends exactly once. Its context is then unusable, so code that ignores the abort signal cannot change anything.
 */
import { addressText } from "../address.js";
import type { Binding, BoundAction } from "../binding.js";
import { isNoValue, NO_VALUE } from "../codec.js";
import type { CallboardError } from "../errors.js";
import { badArgument, errorToWire, isCrash, messageOf, stateUnreadable } from "../errors.js";
import type { CallError, Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { ActorAddress } from "../invoker.js";
import type { LogFields, Logger, LogLevel } from "../logger.js";
import { BrokenSchemaError } from "../schema.js";
import { stackTrace } from "../stack.js";
import type { ReadState } from "../state.js";
import { checkState } from "../state-check.js";
import type { StreamWrite } from "../streams/writer.js";
import { StreamWriters } from "../streams/writers.js";
import type { TurnSpan } from "../telemetry.js";
import { beginSpan } from "../telemetry.js";
import type { CallOutcome, CallRequest } from "./calls.js";
import { TurnCalls } from "./calls.js";
import { TurnContext } from "./context.js";
import { ADVICE, unreportedMissingFields, withMissingFields } from "./missing-fields.js";
import type { TurnWorkflow } from "./outputs.js";
import { shouldCheckMutations, stopCheckingMutations } from "./mutation-check.js";
import { abortError, refused, unknownAction } from "./host-errors.js";
import { attributeError, runAs } from "./unawaited-errors.js";
import type { MessageOut } from "./stream.js";
import { isAsyncIterable, TurnStream } from "./stream.js";

/** The description of a turn to run. */
export interface TurnSpec {
  /** The id that the node assigned to the turn. */
  readonly turnId: bigint;
  readonly actor: ActorAddress;
  readonly action: string;
  readonly argument: Payload | undefined;
  readonly requestId: string;
  readonly createdAtMs: number;
  readonly attempt: number;
  /** The turn's timeout in milliseconds; 0 means no limit. */
  readonly timeoutMs: number;
  readonly caller: ActorAddress | undefined;
  /** The authenticated identity that made the original external call, if known. */
  readonly principal: string | undefined;
  readonly metadata: Readonly<Record<string, string>>;
  readonly epoch: bigint;
  readonly revision: bigint;
  readonly readOnly: boolean;
  /** How many bytes of messages a streaming action may send ahead of its reader; 0 if there is no reader. */
  readonly windowBytes: number;
  /** If positive, the turn is skipped unless the previous one succeeded and its run began within this time. */
  readonly startWithinMs?: number;
  /** How far a test has advanced the node's clock. It shifts the times that the action sees, but not the timeout. */
  readonly clockOffsetMs?: number;
}

/** The state and tags that a turn starts from. */
export interface ActorImage {
  readonly state: Payload | undefined;
  readonly tags: Readonly<Record<string, string>>;
}

/** The environment in which a turn runs: a host session, an HTTP request or the test kit. */
export interface TurnEnvironment {
  readonly logger: Logger;
  /** The time in Unix milliseconds. */
  now(): number;
  /** Sends a call. Its result is reported through `Execution.calls.settle`. */
  call(execution: Execution, request: CallRequest): void;
  /** Sends a batch to a resumable stream. The promise need not settle once the turn has ended. */
  write(execution: Execution, write: StreamWrite): Promise<CallOutcome>;
  /** Sends a heartbeat to the node, which restarts the turn's timeout. */
  alive(execution: Execution): void;
  /** Called on every heartbeat and timeout restart, even if `now` has not advanced. */
  active?(): void;
  /** Sends a message of a streaming action. Throws if it is too large. */
  message(execution: Execution, message: MessageOut): void;
}

/** The outcome of a turn: a reply, an error or a cancellation. */
export type TurnOutcome =
  | { readonly case: "reply"; readonly value: Payload | undefined }
  | { readonly case: "error"; readonly value: CallError }
  | { readonly case: "cancelled" };

/**
 * The result of a turn. `state` and `tags` are set only if they changed, and `workflow` only if the turn has side
 * effects.
 */
export interface TurnCompletion {
  readonly outcome: TurnOutcome;
  readonly state?: Payload | undefined;
  readonly tags?: Readonly<Record<string, string>> | undefined;
  readonly workflow?: TurnWorkflow | undefined;
  /** The stack trace of an unexpected error, for operators. */
  readonly stackTrace?: string;
}

/** Why a turn is aborted. */
export type AbortCause = "cancelled" | "timeout" | "detached";

const CANCELLED: TurnCompletion = { outcome: { case: "cancelled" } };

/** A built-in action of every type. It decodes the state and reports whether that succeeded. */
const CHECK = "$check";
/** The minimum interval between the heartbeats of a turn. */
const HEARTBEAT_MS = 1_000;
/**
 * If a turn is cancelled after this fraction of its timeout, the host logs it as a timeout. The node may see the
 * timeout expire slightly before the host does, and then cancels the turn.
 */
const TIMEOUT_FRACTION = 0.9;

/** The execution of one turn. */
export class Execution {
  readonly binding: Binding;
  readonly spec: TurnSpec;
  readonly environment: TurnEnvironment;
  /** When the turn was received, in Unix milliseconds. */
  readonly receivedMs: number;
  /** The action's pending calls to other actors. */
  readonly calls: TurnCalls;

  /** Why the turn was aborted, if it was. */
  aborted: AbortCause | undefined;
  /** True once the turn has ended and can have no further effect. */
  ended = false;
  /** The deadline timer, set only if the turn runs long enough to need one. */
  timer: NodeJS.Timeout | undefined;
  /** The reply metadata that the action has set and that has not been sent yet. */
  replyMetadata: Record<string, string> | undefined;
  /** The message stream of a streaming action. */
  stream: TurnStream | undefined;
  #deadlineMs = Number.POSITIVE_INFINITY;
  #controller: AbortController | undefined;
  #onEnd: ((end: TurnCompletion) => void) | undefined;
  #context: TurnContext | undefined;
  #read: ReadState | undefined;
  #span: TurnSpan | undefined;
  #writers: StreamWriters | undefined;
  /** The error that failed the turn, for its span. */
  #thrown: unknown;
  #startedMs = 0;
  #beatMs = 0;

  constructor(binding: Binding, spec: TurnSpec, environment: TurnEnvironment) {
    this.binding = binding;
    this.spec = spec;
    this.environment = environment;
    this.receivedMs = environment.now();
    this.calls = new TurnCalls(this);
  }

  /**
   * The deadline in Unix milliseconds; Infinity for no limit. The timeout counts from the turn's start, not its
   * arrival, and is suspended while a stream waits for its reader.
   */
  get deadlineMs(): number {
    return this.stream?.held === true ? this.environment.now() + (this.spec.timeoutMs || Infinity) : this.#deadlineMs;
  }

  /** True once the turn has started. */
  get begun(): boolean {
    return this.#startedMs > 0;
  }

  /** The action's abort signal. It is created on first access, because most actions never use it. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.aborted !== undefined) {
        this.#controller.abort(abortError(this.aborted));
      }
    }
    return this.#controller.signal;
  }

  /** The action's writers of resumable streams. */
  get writers(): StreamWriters {
    const send = (write: StreamWrite): Promise<CallOutcome> => {
      this.heartbeat();
      return this.environment.write(this, write);
    };
    return (this.#writers ??= new StreamWriters({ polls: false, send }, this.spec.requestId));
  }

  /** The trace context for the action's outgoing calls and side effects. */
  get trace(): Readonly<Record<string, string>> {
    return this.#span?.entries() ?? this.spec.metadata;
  }

  /**
   * Runs the turn on the given state. Returns the result if the turn finishes synchronously; otherwise passes it to
   * `onEnd` later.
   */
  start(image: ActorImage, onEnd: (end: TurnCompletion) => void): TurnCompletion | undefined {
    if (this.aborted === "cancelled") {
      return this.#end(CANCELLED);
    }
    this.#startedMs = this.environment.now();
    this.restartTimeout(this.#startedMs);
    this.#span = this.spec.action === CHECK ? undefined : beginSpan(this.spec);
    const action = this.binding.actions.get(this.spec.action);
    if (action === undefined && this.spec.action !== CHECK) {
      return this.#notRun(unknownAction(this.spec));
    }
    let argument: unknown;
    try {
      argument = action?.def.input.decode(this.spec.argument);
    } catch (error) {
      if (error instanceof BrokenSchemaError) {
        return this.#end(this.#failure(error));
      }
      // Log only a warning, because any caller can send an invalid argument.
      return this.#notRun(badArgument(this.spec.action, messageOf(error), error), "warn");
    }
    try {
      this.#read = isNoValue(image.state) ? undefined : this.binding.state.read(image.state);
      if (action === undefined && this.#read !== undefined) {
        checkState(this.#read, this.binding);
      }
    } catch (error) {
      return this.#notRun(stateUnreadable(addressText(this.spec.actor), error));
    }
    if (action === undefined) {
      const missing = unreportedMissingFields(this.#read, this.binding);
      if (missing.length > 0) {
        this.log("warn", `a stored state lacks fields of the initial state: ${ADVICE}`, { members: missing.join(", ") });
      }
      return this.#end({ outcome: { case: "reply", value: undefined } });
    }
    this.#onEnd = onEnd;
    const readOnly = this.spec.readOnly || action.def.readOnly;
    this.#context = new TurnContext(this, image, this.#read, { readOnly, watched: readOnly && shouldCheckMutations(action) });
    let result: unknown;
    try {
      const context = this.#context;
      const { actor, action: name } = this.spec;
      const run = (): unknown => {
        const returned = action.run(context, argument);
        return action.def.streaming === true ? (this.stream = new TurnStream(this)).run(action.def, returned) : returned;
      };
      const span = this.#span;
      // Put a small object into the async context instead of the whole spec. Any resource that the action opens, such
      // as a connection, keeps that object in memory.
      result = runAs({ actor, action: name }, span === undefined ? run : () => span.around(run));
    } catch (error) {
      return this.#end(this.#failure(error));
    }
    if (!isThenable(result) && this.#writers === undefined) {
      return this.#end(this.#success(action, result));
    }
    const succeed = (value: unknown): void => this.#report(() => this.#success(action, value));
    const fail = (error: unknown): void => this.#report(() => this.#failure(error));
    Promise.resolve(result).then((value) => (this.#writers ? this.#writers.close().then(() => succeed(value), fail) : succeed(value)), fail);
    return undefined;
  }

  /**
   * Aborts the turn and discards its changes. For "cancelled", the turn ends when the action returns; otherwise it ends
   * immediately.
   */
  abort(cause: AbortCause): void {
    if (this.ended || this.aborted === cause) {
      return;
    }
    if (this.aborted === undefined) {
      this.#logTimeout(cause);
    }
    this.aborted = cause;
    const error = abortError(cause);
    if (cause === "timeout") {
      // Report a cancellation. An error would be stored as the call's outcome and returned to every retry.
      this.#report(() => CANCELLED);
    } else if (cause === "detached") {
      this.ended = true;
      this.#span?.end(undefined);
    }
    this.calls.failAll(error);
    this.#writers?.fail(error);
    this.#controller?.abort(error);
  }

  /** Handles `ctx.heartbeat()`: restarts the turn's timeout. */
  heartbeat(): void {
    this.environment.active?.();
    const now = this.environment.now();
    if (!this.ended && this.aborted === undefined && now - this.#beatMs >= HEARTBEAT_MS) {
      this.#beatMs = now;
      this.restartTimeout();
      this.environment.alive(this);
    }
  }

  /** Writes a log line about the turn. */
  log(level: LogLevel, message: string, fields: LogFields = {}): void {
    const { actor, action, attempt, requestId } = this.spec;
    this.environment.logger.log(level, message, { actor: addressText(actor), action, attempt, requestId, ...fields });
  }

  /**
   * Logs that the turn's result was replaced with an error, for example because it exceeded a size limit. For a one-way
   * call, this log line is the only sign of the problem.
   */
  logIfDiscarded(end: TurnCompletion, sent: TurnCompletion): void {
    if (sent !== end && sent.outcome.case === "error") {
      this.log("error", "a turn was discarded", { reason: sent.outcome.value.reason, why: sent.outcome.value.message });
    }
  }

  /** Returns the error for using a turn after it has ended. */
  endedError(): CallboardError {
    return attributeError(this.spec, abortError("detached"));
  }

  /** Restarts the turn's timeout locally, without notifying the node. */
  restartTimeout(nowMs = this.environment.now()): void {
    this.environment.active?.();
    const { timeoutMs } = this.spec;
    this.#deadlineMs = timeoutMs > 0 ? nowMs + timeoutMs : Number.POSITIVE_INFINITY;
  }

  #logTimeout(cause: AbortCause, message = "a turn exceeded its timeout and was aborted"): void {
    const { timeoutMs } = this.spec;
    const leftMs = this.deadlineMs - this.environment.now();
    if (this.#startedMs > 0 && (cause === "timeout" || (cause === "cancelled" && leftMs < (1 - TIMEOUT_FRACTION) * timeoutMs))) {
      const tookMs = this.environment.now() - this.#startedMs;
      this.log("error", message, { tookMs, timeoutMs });
    }
  }

  /** Fails a turn before its action has run. Another host may be able to run it. */
  #notRun(error: CallboardError, level: LogLevel = "error"): TurnCompletion {
    this.log(level, "a turn could not be run", { reason: error.reason, why: error.message });
    this.#thrown = error.cause;
    return this.#end({ ...refused(error), stackTrace: stackTrace(error.cause) });
  }

  #report(end: () => TurnCompletion): void {
    if (!this.ended) {
      const result = end();
      this.#end(result);
      this.#onEnd?.(result);
    }
  }

  #end(end: TurnCompletion): TurnCompletion {
    this.ended = true;
    this.#span?.end(end, this.#thrown);
    this.#writers?.fail(this.endedError());
    if (this.aborted === undefined && this.environment.now() > this.deadlineMs) {
      // Log the timeout here, because the deadline timer cannot fire while an action blocks the thread.
      this.#logTimeout("timeout", "a turn exceeded its timeout while blocking the event loop: await regularly, or use worker threads");
    }
    if (this.calls.open) {
      if (this.aborted === undefined) {
        this.log("warn", "an action ended before its calls did: await them, or make them with ctx.tell", {
          calls: this.calls.openNames,
        });
      }
      this.calls.failAll(this.endedError());
    }
    return end;
  }

  #success(action: BoundAction, result: unknown): TurnCompletion {
    const context = this.#context as TurnContext;
    try {
      const handOver = context.nextOf(result);
      const next = handOver && context.handOver(handOver);
      const value = next === undefined ? replyOf(action, result) : next.payload;
      const outcome = { case: "reply", value } as const;
      const workflow = context.workflow(next?.out);
      const state = context.writtenState();
      if (state?.lost !== undefined) {
        this.log("warn", "unknown state fields were lost, because the objects that held them could not be matched after the turn", {
          places: state.lost.join(", "),
        });
      }
      const tags = context.writtenTags();
      this.#warnOfMutation(action, context);
      return { outcome, state: state && (state.payload ?? NO_VALUE), tags, workflow };
    } catch (error) {
      return this.#failure(error);
    }
  }

  /** Warns, once per action, that a read-only action mutated its state or tags. */
  #warnOfMutation(action: BoundAction, context: TurnContext): void {
    const path = context.mutatedPath();
    if (path !== undefined) {
      stopCheckingMutations(action);
      this.log("warn", `a read-only action changed ${path}, and the change is dropped: move the action from reads to actions, or change a copy`);
    }
  }

  #failure(error: unknown): TurnCompletion {
    if (this.aborted === "cancelled") {
      return CANCELLED;
    }
    const outcome = { case: "error", value: errorToWire(withMissingFields(error, this.#read, this.binding)) } as const;
    if (!isCrash(error)) {
      return { outcome };
    }
    this.log("error", "an action failed unexpectedly", { error });
    this.#thrown = error;
    return { outcome, stackTrace: stackTrace(error) };
  }
}

function replyOf({ def }: BoundAction, result: unknown): Payload | undefined {
  if (isAsyncIterable(result)) {
    throw new TypeError(`"${def.name}" returned a stream but is not a streaming action: make it an async generator, or declare its rpc as returning a stream`);
  }
  return def.streaming === true ? undefined : (def.output.encode(result) as Payload | undefined);
}

/** Returns true for a value that `await` would wait for. */
export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return (
    typeof value === "object" && value !== null && typeof (value as PromiseLike<unknown>).then === "function"
  );
}
