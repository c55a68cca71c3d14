/**
 * One call of a workflow function, and its requests to the node (docs/workflow-protocol.md). When an execution is
 * suspended, its promises never settle, so no `catch` or `finally` block runs and the garbage collector frees it.
 */
import { addressText } from "../address.js";
import type { Codec } from "../codec.js";
import { NO_VALUE } from "../codec.js";
import { badArgument, errorFromWire, errorToWire, isCallboardError, messageOf } from "../errors.js";
import type { WorkflowFinish, WorkflowRequest, WorkflowResponse } from "../gen/callboard/host/v1/workflow_pb.js";
import type { CallError, Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { Logger } from "../logger.js";
import { BrokenSchemaError } from "../schema.js";
import { stackTrace } from "../stack.js";
import type { StreamWrite } from "../streams/writer.js";
import type { CallOutcome } from "../turn/calls.js";
import type { TurnCompletion, TurnSpec } from "../turn/execution.js";
import { refused } from "../turn/host-errors.js";
import { runAs } from "../turn/unawaited-errors.js";
import type { HostedWorkflow } from "./definition.js";
import { Workflow } from "./handle.js";

/** The connection of executions to their node: a host session or an HTTP request. */
export interface WorkflowEnvironment {
  readonly logger: Logger;
  readonly onlyJson?: boolean;
  payloadBytesMax(): number;
  send(request: WorkflowRequest): void;
  write(execution: WorkflowExecution, write: StreamWrite): Promise<CallOutcome>;
  end(execution: WorkflowExecution, end: TurnCompletion): void;
}

/** Runs a compensation as the operation `name`. `value` is the result of the compensated operation, if it has one. */
export type Compensation = (name: string, value: Payload | undefined) => Promise<unknown>;

/** The fields that all requests of one operation share. */
export interface Operation {
  readonly name: string;
  readonly shielded?: boolean;
  readonly undo?: Compensation | undefined;
}

export type Request = WorkflowRequest["request"];
type Listener = (response: WorkflowResponse) => void;

const NAMELESS: Operation = { name: "" };
const IDLE_TIMER_MS = 2;
const MESSAGE_LENGTH_MAX = 4_096;

/** The errors of operations. An uncaught one fails the run in its original form. */
const received = new WeakMap<object, CallError>();

export class WorkflowExecution {
  readonly def: HostedWorkflow;
  readonly spec: TurnSpec;
  /** The text from which idempotency keys are derived. */
  readonly token: string;
  /** The attempts whose bodies are running. */
  readonly attempts = new Set<{ abandon(): void }>();
  /** Sends the request of an eager step that the node does not know yet. */
  announce: (() => void) | undefined;
  readonly #environment: WorkflowEnvironment;
  readonly #pending = new Map<number, Listener>();
  /** The operation names that were used, with their compensations. */
  readonly #names = new Map<string, Compensation | undefined>();
  #index = 0;
  #deferred = 0;
  #eager = false;
  #ended = false;

  constructor(def: HostedWorkflow, spec: TurnSpec, token: string, environment: WorkflowEnvironment) {
    this.def = def;
    this.spec = spec;
    this.token = token;
    this.#environment = environment;
  }

  /** Calls the function. */
  start(eager: boolean): void {
    let input: unknown;
    try {
      input = this.def.actions.run.input.decode(this.spec.argument);
    } catch (error) {
      return error instanceof BrokenSchemaError ? this.fail(error) : this.#end(refused(badArgument(this.def.type, messageOf(error))));
    }
    this.#eager = eager;
    void runAs({ actor: this.spec.actor, action: this.spec.action }, () => this.#run(input));
  }

  /** Suspends the execution, and aborts its running steps. */
  cancel(): void {
    this.#end({ outcome: { case: "cancelled" } });
  }

  receive(response: WorkflowResponse): void {
    if (this.#pending.size === 1 && this.#deferred === 0) {
      return this.#deliver(response);
    }
    // Let each branch run until it waits again. Otherwise, the order of parallel branches would depend on how the
    // responses were batched, and could differ in a replay.
    this.#deferred += 1;
    setImmediate(() => {
      this.#deferred -= 1;
      this.#deliver(response);
    });
  }

  answerIdleCheck(number: number): void {
    setTimeout(() => setTimeout(() => this.send(NAMELESS, { case: "idle", value: number }), IDLE_TIMER_MS), IDLE_TIMER_MS);
  }

  /** Returns true if a step with this name may start before the node is asked. */
  takeEager(name: string): boolean {
    const allowed = this.#eager && !this.#names.has(name);
    this.#eager = false;
    return allowed;
  }

  /** Sends a request. After the execution has ended, the listener is never called. */
  send({ name, shielded = false, undo }: Operation, request: Request, listener?: Listener): void {
    if (this.#ended) {
      return;
    }
    this.announce?.();
    this.#eager = false;
    const index = this.#index;
    const { turnId } = this.spec;
    this.#environment.send({ $typeName: "callboard.host.v1.WorkflowRequest", turnId, index, name, hasUndo: undo !== undefined, shielded, request });
    // Count only now, because `send` may throw and an HTTP host's indexes must have no gaps.
    this.#index += 1;
    if (!this.#names.has(name)) {
      this.#names.set(name, undo);
    }
    if (listener !== undefined) {
      this.#pending.set(index, listener);
    }
  }

  /** Like `send`, but runs the compensations that the node asks for. An error, also from the listener, goes to `reject`. */
  request(operation: Operation, request: Request, listener: Listener, reject: (error: unknown) => void): void {
    this.send(operation, request, (frame) => {
      const { response } = frame;
      try {
        if (response.case === "undo") {
          const { of, name, value } = response.value;
          const compensate = this.#names.get(of) as Compensation;
          compensate(name, value).then(() => this.request(operation, request, listener, reject), reject);
        } else if (response.case === "error") {
          const error = errorFromWire(response.value);
          received.set(error, response.value);
          reject(error);
        } else {
          listener(frame);
        }
      } catch (error) {
        reject(error);
      }
    });
  }

  /** Sends a step's write to a stream. After the execution has ended, the promise never settles. */
  async write(write: StreamWrite): Promise<CallOutcome> {
    // The node must know an eager step before its first write. `announce` is set once the body has yielded.
    await Promise.resolve();
    this.announce?.();
    return this.#ended ? new Promise(() => {}) : this.#environment.write(this, write);
  }

  /** Encodes a value. A failure is an ordinary exception, so that it blocks the run instead of failing it. */
  encode(codec: Codec<any>, value: unknown): Payload {
    if (this.#environment.onlyJson && codec.typeName !== "") {
      throw new TypeError(`An HTTP host cannot send the protobuf message ${codec.typeName}. Send JSON, or run this workflow with serve().`);
    }
    const encoded = converting("encoded", () => codec.encode(value)) ?? NO_VALUE;
    const limit = this.#environment.payloadBytesMax();
    if (encoded.data.length > limit) {
      throw new RangeError(`The value has ${encoded.data.length} bytes, the limit is ${limit}. Store it elsewhere, and pass a reference.`);
    }
    return encoded;
  }

  /** Decodes a value. A failure is an ordinary exception, as in `encode`. */
  decode<T>(codec: Codec<T, any>, value: Payload | undefined): T {
    return converting("decoded", () => codec.decode(value));
  }

  /** Converts an exception of the function or a step. Logs it, unless it is a Callboard error. */
  errorOf(thrown: unknown, step?: string): CallError {
    if (isCallboardError(thrown)) {
      return received.get(thrown) ?? errorToWire(thrown);
    }
    const message = step === undefined ? "a workflow function failed unexpectedly" : "a step failed unexpectedly";
    this.#environment.logger.log("error", message, { run: addressText(this.spec.actor), ...(step && { step }), error: thrown });
    return { ...errorToWire(thrown), message: String(thrown).slice(0, MESSAGE_LENGTH_MAX) };
  }

  #deliver(response: WorkflowResponse): void {
    const listener = this.#pending.get(response.index);
    if (this.#pending.delete(response.index)) {
      // With another request under way, the node may have set the flag before it saw that request.
      this.#eager = response.eager && this.#pending.size === 0 && this.attempts.size === 0;
      listener?.(response);
    }
  }

  async #run(input: unknown): Promise<void> {
    try {
      const result = await this.def.run(new Workflow(this, "", false), input);
      const end = { outcome: { case: "reply", value: this.encode(this.def.actions.run.output, result) } } as const;
      return this.#eager ? this.#end(end) : this.#finish({ case: undefined }, end);
    } catch (error) {
      this.fail(mainCause(error));
    }
  }

  /** Ends the function with an exception. */
  fail(thrown: unknown): void {
    const value = this.errorOf(thrown);
    const outcome = { case: "error", value } as const;
    if (isCallboardError(thrown)) {
      this.#finish({ case: "failure", value }, { outcome });
    } else {
      this.#finish({ case: "exception", value }, { outcome, stackTrace: stackTrace(thrown) });
    }
  }

  #finish(outcome: WorkflowFinish["outcome"], end: TurnCompletion): void {
    const value = { $typeName: "callboard.host.v1.WorkflowFinish", outcome, stackTrace: end.stackTrace ?? "" } as const;
    // A compensation's own code can throw, which must block the run like any other exception.
    const reject = (error: unknown): void => (outcome.case === "exception" ? this.#end(end) : this.fail(new Error(messageOf(error), { cause: error })));
    this.request(NAMELESS, { case: "finish", value }, () => this.#end(end), reject);
  }

  #end(end: TurnCompletion): void {
    if (!this.#ended) {
      this.#ended = true;
      this.#eager = false;
      this.#pending.clear();
      this.attempts.forEach((attempt) => attempt.abandon());
      this.#environment.end(this, end);
    }
  }
}

/** Unwraps the errors of `Promise.any`. A bug takes precedence, so that it blocks the run. */
function mainCause(thrown: unknown): unknown {
  const causes = thrown instanceof AggregateError ? thrown.errors.map(mainCause) : [];
  return causes.find((cause) => !isCallboardError(cause)) ?? causes[0] ?? thrown;
}

function converting<T>(verb: string, convert: () => T): T {
  try {
    return convert();
  } catch (error) {
    throw new TypeError(`A value cannot be ${verb}: ${messageOf(error)}`, { cause: error });
  }
}
