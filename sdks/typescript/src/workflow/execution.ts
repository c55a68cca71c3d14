/**
 * One call of a workflow function, and its requests to the node (docs/workflow-protocol.md). When an execution is
 * suspended, its promises never settle, so no `catch` or `finally` block runs and the garbage collector frees it.
 */
import { addressText } from "../address.js";
import type { Codec } from "../codec.js";
import { NO_VALUE } from "../codec.js";
import { badArgument, CallboardError, Code, errorToWire, isCallboardError, messageOf } from "../errors.js";
import type { ForeignWait, UndoOperation, WorkflowFinish, WorkflowRequest, WorkflowResponse } from "../gen/callboard/host/v1/workflow_pb.js";
import type { CallError, Payload } from "../gen/callboard/type/v1/type_pb.js";
import { isPlain } from "../json/plain.js";
import type { Logger } from "../logger.js";
import { BrokenSchemaError } from "../schema.js";
import { stackTrace } from "../stack.js";
import type { StreamWrite } from "../streams/writer.js";
import type { CallOutcome } from "../turn/calls.js";
import type { TurnCompletion, TurnSpec } from "../turn/execution.js";
import { refused } from "../turn/host-errors.js";
import { runAs, runOutside } from "../turn/unawaited-errors.js";
import type { Attempt, AttemptReporter } from "./attempt.js";
import type { BranchObserver } from "./branches.js";
import { Branches } from "./branches.js";
import type { HostedWorkflow, ValueType } from "./definition.js";
import { ErrorChanges } from "./error-changes.js";
import { describeError, restoreError, wireErrorOf } from "./error-classes.js";
import { findDropped, findGenerated, findTransformed } from "./generated-defaults.js";
import { Workflow } from "./handle.js";
import { isInHandler, skipsCleanup } from "./skipped-cleanups.js";
import { mainCause, STOPS } from "./unread-exceptions.js";
import { asJson } from "./values.js";

/** The connection of executions to their node: a host session or an HTTP request. */
export interface WorkflowEnvironment {
  readonly logger: Logger;
  readonly onlyJson?: boolean;
  readonly protocolMinor: number;
  readonly attempts: AttemptReporter;
  payloadBytesMax(): number;
  send(request: WorkflowRequest): void;
  write(execution: WorkflowExecution, write: StreamWrite): Promise<CallOutcome>;
  end(execution: WorkflowExecution, end: TurnCompletion): void;
}

export type Compensation = (undo: UndoOperation) => Promise<unknown>;

/** The fields that all requests of one operation share. */
export interface Operation {
  readonly name: string;
  readonly shielded?: boolean;
  readonly undo?: Compensation | undefined;
  readonly foreignWait?: ForeignWait | undefined;
}

export type Request = WorkflowRequest["request"];
type Listener = (response: WorkflowResponse) => void;

/** The minor version that added steps that outlive their turn. */
export const ATTEMPTS_MINOR = 5;
const NAMELESS: Operation = { name: "" };
const EFFECTS: readonly Request["case"][] = ["step", "call", "tell"];
const IDLE_TIMER_MS = 2;
const MESSAGE_LENGTH_MAX = 4_096;
const SUBJECTS = { step: "The stored result of the step", call: "The reply of the call", child: "The result of the child", signal: "The signal" } as const;

export class WorkflowExecution implements BranchObserver {
  readonly def: HostedWorkflow;
  readonly spec: TurnSpec;
  /** The text from which idempotency keys are derived. */
  readonly token: string;
  /** The number that identifies the execution, or 0 if a node supports no updates and notices. */
  readonly number: number;
  /** True if the node replays after every operation, so that slow checks are affordable. */
  readonly alwaysReplays: boolean;
  readonly reporter: AttemptReporter | undefined;
  /** The attempts whose end the turn has not confirmed. */
  readonly attempts = new Set<Attempt>();
  readonly branches = new Branches(this);
  /** The names of the single-attempt steps that have neither an attempt nor an outcome, by nonce. */
  unstarted: Map<string, string> | undefined;
  /** True once the function has called `wf.race`. */
  hasRaces = false;
  patches: Map<string, Promise<boolean>> | undefined;
  /** Sends the request of an eager step that the node does not know yet. */
  announce: (() => void) | undefined;
  readonly #environment: WorkflowEnvironment;
  readonly #pending = new Map<number, Listener>();
  /** The operation names that were used, with their compensations. */
  readonly #names = new Map<string, Compensation | undefined>();
  #index = 0;
  /** The number of responses that have granted an attempt. */
  #grants = 0;
  /** The index of the last request whose response nothing waits for. */
  #unawaitedIndex = -1;
  #writes: Set<(outcome: CallOutcome) => void> | undefined;
  /** True from the answer that allows a suspension until the function continues. */
  #isIdle = false;
  /** The requests that follow a return or a restart which `checkEnd` has not sent yet. */
  #held: (() => void)[] | undefined;
  #errorChanges: ErrorChanges | undefined;
  #droppedFields: Set<string> | undefined;
  /** True while the function reacts to the error of a stopped operation. */
  #isHandlingStop = false;
  #isBlocked = false;
  #eager = false;
  #ended = false;

  constructor(def: HostedWorkflow, spec: TurnSpec, { token, number, alwaysReplays = false }: { token: string; number: number; alwaysReplays?: boolean }, environment: WorkflowEnvironment) {
    this.def = def;
    this.spec = spec;
    this.token = token;
    this.number = number;
    this.alwaysReplays = alwaysReplays;
    this.reporter = number > 0 ? environment.attempts : undefined;
    this.#environment = environment;
  }

  get logger(): Logger {
    return this.#environment.logger;
  }

  /** The number of times that the function's own code has continued. */
  get wakeups(): number {
    return this.branches.reaction - this.#grants;
  }

  get payloadBytesMax(): number {
    return this.#environment.payloadBytesMax();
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
    this.checkDefaults("the input", this.def.spec.input, this.def.actions.run.input, this.spec.argument, input);
    this.branches.begin();
    void runAs({ actor: this.spec.actor, action: this.spec.action, branches: this.branches }, () => this.#run(input));
  }

  /** Suspends the execution. */
  cancel(): void {
    this.#end({ outcome: { case: "cancelled" } });
  }

  receive(response: WorkflowResponse): void {
    if (this.#pending.size === 1 && this.branches.isSettled) {
      return this.#deliver(response);
    }
    this.branches.put(() => this.#deliver(response));
  }

  answerIdleCheck({ number, quick }: { number: number; quick?: boolean }): void {
    const answer = (): void => {
      this.#isIdle = !quick;
      if (!quick && this.branches.hasUnhandled) {
        this.branches.unread.report(false);
      }
      this.send({ name: "", foreignWait: quick || this.number === 0 ? undefined : this.branches.foreignWait() }, { case: "idle", value: number });
    };
    this.branches.put(quick ? answer : () => setTimeout(() => setTimeout(() => this.branches.put(answer), IDLE_TIMER_MS), IDLE_TIMER_MS));
  }

  hasPendingOperations(): boolean {
    return this.#pending.size + this.attempts.size > 0;
  }

  notice(reason: string, message: string, blocks: boolean): void {
    if (this.number > 0) {
      this.send(NAMELESS, { case: "notice", value: { $typeName: "callboard.host.v1.WorkflowNotice", reason, message, blocks } });
      this.#isBlocked ||= blocks;
    }
  }

  /** Reports a foreign event that has led the function to this operation. */
  checkBranch(name: string): void {
    if (this.#ended && this.#isIdle) {
      this.reporter?.missed(this, name);
    }
    this.#isIdle = false;
    this.branches.checkRequest();
  }

  /** Warns of unread errors, which the runtime reports late, and then calls `sendEnd`. Later requests wait for it. */
  checkEnd(end: "return" | "restart", sendEnd: () => void): void {
    if (this.#held !== undefined) {
      return void this.#held.push(sendEnd);
    }
    this.announce?.();
    this.#eager = false;
    const held = (this.#held = [sendEnd]);
    const release = (): void => {
      this.#held = undefined;
      this.branches.checkEnd(end);
      held.forEach((send) => send());
    };
    this.branches.flushRejections().then(release).catch((error) => runOutside(() => this.fail(error)));
  }

  /** Sends a request of protocol 1.5 whose response the function does not wait for. */
  notify(feature: string, operation: Operation, request: Request): void {
    if (this.#environment.protocolMinor < ATTEMPTS_MINOR) {
      throw new Error(`The node or the proxy does not support ${feature}. Upgrade it.`);
    }
    this.send(operation, request);
  }

  /** Returns true if a step with this name may start before the node is asked. */
  takeEager(name: string): boolean {
    const allowed = this.#eager && this.attempts.size === 0 && !this.#names.has(name);
    this.#eager = false;
    return allowed;
  }

  /** Sends a request. After the execution has ended, the listener is never called. */
  send({ name, shielded = false, undo, foreignWait }: Operation, request: Request, listener?: Listener): void {
    if (this.#ended || (this.#isBlocked && !["report", "watch", "idle"].includes(String(request.case)))) {
      return;
    }
    if (this.#held !== undefined && request.case !== "notice") {
      return void this.#held.push(() => this.send({ name, shielded, undo, foreignWait }, request, listener));
    }
    this.#errorChanges?.flush();
    this.announce?.();
    this.#eager = false;
    const index = this.#index;
    const { turnId } = this.spec;
    const hasUndo = undo !== undefined;
    runOutside(() => this.#environment.send({ $typeName: "callboard.host.v1.WorkflowRequest", turnId, index, name, hasUndo, shielded, foreignWait, request }));
    // Count only now, because `send` may throw and an HTTP host's indexes must have no gaps.
    this.#index += 1;
    if (!this.#names.has(name)) {
      this.#names.set(name, undo);
    }
    if (listener !== undefined) {
      this.#pending.set(index, listener);
    } else if (request.case !== "idle") {
      this.#unawaitedIndex = index;
    }
  }

  /** Like `send`, but runs the compensations that the node asks for. An error, also from the listener, goes to `reject`. */
  request(operation: Operation, request: Request, listener: Listener, reject: (error: unknown) => void): void {
    const isCleanup = this.#isHandlingStop && !operation.shielded && EFFECTS.includes(request.case) && isInHandler();
    this.send(operation, request, (frame) => {
      const { response } = frame;
      if (isCleanup && this.#isHandlingStop) {
        const advice = "Request it with wf.shielded() to protect it from the run's cancellation and from a lost race.";
        this.branches.warn("STEP_NOT_AWAITED", `The ${request.case} "${operation.name}" has not run, although it is a clean-up. ${advice}`);
      }
      try {
        if (response.case === "undo") {
          const compensate = this.#names.get(response.value.of);
          if (compensate === undefined) {
            throw new Error(`The operation "${response.value.of}" has no undo.`);
          }
          compensate(response.value).then(() => this.request(operation, request, listener, reject), reject);
        } else if (response.case === "error") {
          this.#errorChanges ??= new ErrorChanges((message) => this.notice("ERROR_UNMATCHED", message, false));
          reject(restoreError(response.value, frame.errorClass, this.#errorChanges));
        } else {
          listener(frame);
        }
      } catch (error) {
        reject(error);
      }
    });
  }

  /** Makes an eager step known to the node. `announce` is set once its body has yielded. */
  async announced(): Promise<void> {
    await Promise.resolve();
    this.announce?.();
  }

  /** Sends a step's write to a stream. The end of the execution fails it. */
  async write(write: StreamWrite): Promise<CallOutcome> {
    await this.announced();
    if (this.#ended) {
      return interrupted();
    }
    return new Promise((resolve) => {
      const writes = (this.#writes ??= new Set()).add(resolve);
      void this.#environment.write(this, write).then(resolve).then(() => writes.delete(resolve));
    });
  }

  /** Encodes a value. A failure is an ordinary exception, so that it blocks the run instead of failing it. */
  encode(codec: Codec<any>, value: unknown, limit = this.payloadBytesMax, subject = "A value"): Payload {
    if (this.#environment.onlyJson && codec.typeName !== "") {
      throw new TypeError(`An HTTP host cannot send the protobuf message ${codec.typeName}. Send JSON, or run this workflow with serve().`);
    }
    let encoded: Payload;
    try {
      encoded = codec.encode(value) ?? NO_VALUE;
    } catch (error) {
      throw new TypeError(`${subject} cannot be encoded: ${messageOf(error)}`, { cause: error });
    }
    if (encoded.data.length > limit) {
      throw new RangeError(`The value has ${encoded.data.length} bytes, the limit is ${limit}. Store it elsewhere, and pass a reference.`);
    }
    return this.#environment.onlyJson ? asJson(encoded) : encoded;
  }

  /** Decodes a value. A failure is an ordinary exception, as in `encode`. */
  decode<T>(codec: Codec<T, any>, value: Payload | undefined): T {
    try {
      return codec.decode(value);
    } catch (error) {
      throw new TypeError(`A value cannot be decoded: ${messageOf(error)}`, { cause: error });
    }
  }

  /** Decodes the value of an operation, and reports a type that does not fit it. Callers can read notices, so they omit the error. */
  restore<T>(kind: keyof typeof SUBJECTS, name: string, codec: Codec<T, any>, { response }: WorkflowResponse, type?: ValueType): T {
    try {
      const payload = response.case === "value" ? response.value : undefined;
      const value = this.decode(codec, payload);
      this.checkDropped(`the result of a ${kind}`, type, payload, value);
      return value;
    } catch (error) {
      const finding = `${SUBJECTS[kind]} "${name}" does not fit its type`;
      if (kind === "step") {
        // A handler would take this error for a failure of the step, which has succeeded.
        this.notice("VALUE_NOT_RESTORED", `${finding} (see the host's log). Deploy code that can read it.`, true);
        runOutside(() => this.logger.log("error", "the stored result of a step does not fit its type", { run: addressText(this.spec.actor), step: name, error }));
      } else {
        // Another program has written the value, so a handler may expect this error.
        this.branches.warn("VALUE_NOT_RESTORED", `${finding}. If a deploy has changed that type, the run may have taken another path.`);
      }
      throw error;
    }
  }

  /** Reports the fields of the payload that a schema has dropped. The node warns if the first execution did not drop them. */
  checkDropped(subject: string, type: ValueType | undefined, payload: Payload | undefined, value: unknown): void {
    for (const field of type !== undefined && "~standard" in type ? findDropped(payload, value) : []) {
      const message = `${subject} has the field "${field}", which its schema no longer reads; if you have renamed the field, read the old name too`;
      if (!this.#droppedFields?.has(message)) {
        (this.#droppedFields ??= new Set()).add(message);
        this.notice("FIELD_IGNORED", message, false);
      }
    }
  }

  /** Warns if a schema has generated or dropped a part of `value`, which the codec has decoded from the payload. */
  checkDefaults(subject: string, type: ValueType | undefined, codec: Codec<unknown, any>, payload: Payload | undefined, value: unknown): void {
    this.checkDropped(subject, type, payload, value);
    const path = type !== undefined && "~standard" in type ? findGenerated(codec, payload, value) : undefined;
    if (path !== undefined) {
      const field = path === "" ? subject : `the field ${path.replace(/^\./, "")} of ${subject}`;
      this.notice("UNSTABLE_DEFAULT", `${field} gets a new default in every replay; let the sender set it, or generate it in a step`, false);
    }
  }

  /** A function usually builds its next input from the one that it has received, which the schema has already transformed. */
  checkRestart(payload: Payload | undefined): void {
    const { spec, actions } = this.def;
    const path = spec.input !== undefined && "~standard" in spec.input ? findTransformed(actions.run.input, payload) : undefined;
    if (path !== undefined) {
      this.notice("FIELD_NOT_STORED", `the schema transforms input${path} again at each restart; transform it in the function, or use a two-way codec such as z.codec`, false);
    }
    if (skipsCleanup(this.def.run)) {
      this.branches.warn("STEP_NOT_AWAITED", "A restart takes effect at once, so it skips the operations of the finally block around it. Restart after that block.");
    }
  }

  /** Converts an exception of the function or a step. Logs it, unless it is a Callboard error. */
  errorOf(thrown: unknown, step?: string): CallError {
    if (isCallboardError(thrown)) {
      return wireErrorOf(thrown) ?? errorToWire(thrown);
    }
    const message = step === undefined ? "a workflow function failed unexpectedly" : "a step failed unexpectedly";
    this.#environment.logger.log("error", message, { run: addressText(this.spec.actor), ...(step && { step }), error: thrown });
    const text = isPlain(thrown) && "message" in thrown ? String(thrown.message) : String(thrown);
    return { ...errorToWire(thrown), message: text.slice(0, MESSAGE_LENGTH_MAX) };
  }

  #deliver(response: WorkflowResponse): void {
    const listener = this.#pending.get(response.index);
    if (this.#pending.delete(response.index)) {
      // With another request under way, the node may have set the flag before it saw that request.
      this.#eager = response.eager && this.#pending.size === 0 && response.index > this.#unawaitedIndex;
      this.#isIdle = false;
      this.#isHandlingStop = response.response.case === "error" && STOPS.includes(response.response.value.reason);
      this.#grants += Number(response.response.case === "attempt");
      this.branches.begin();
      listener?.(response);
    }
  }

  async #run(input: unknown): Promise<void> {
    try {
      const result = await this.def.run(new Workflow(this, "", false), input);
      const end = { outcome: { case: "reply", value: this.encode(this.def.actions.run.output, result, this.payloadBytesMax, "The workflow's result") } } as const;
      this.checkBranch("return");
      if (this.#eager && this.attempts.size === 0 && (await this.#staysIdle())) {
        return this.#end(end);
      }
      this.checkEnd("return", () => this.#finish({ case: undefined }, end));
    } catch (error) {
      this.checkBranch("throw");
      if (this.branches.hasUnhandled) await this.branches.flushRejections();
      this.branches.checkEnd("throw");
      runOutside(() => this.fail(mainCause(error)));
    }
  }

  /** Runs the remaining microtasks. Returns false if the node must still see a warning or a request of a branch. */
  async #staysIdle(): Promise<boolean> {
    const index = this.#index;
    this.#eager = false;
    await this.branches.flushRejections();
    this.branches.checkEnd("return");
    return this.#index === index;
  }

  /** Ends the function with an exception. */
  fail(thrown: unknown): void {
    const value = this.errorOf(thrown);
    const outcome = { case: "error", value } as const;
    if (isCallboardError(thrown)) {
      this.#finish({ case: "failure", value }, { outcome }, describeError(thrown));
    } else {
      this.#finish({ case: "exception", value }, { outcome, stackTrace: stackTrace(thrown) });
    }
  }

  #finish(outcome: WorkflowFinish["outcome"], end: TurnCompletion, errorClass = ""): void {
    const value = { $typeName: "callboard.host.v1.WorkflowFinish", outcome, stackTrace: end.stackTrace ?? "", errorClass } as const;
    // A compensation's own code can throw, which must block the run like any other exception.
    const reject = (error: unknown): void => (outcome.case === "exception" ? this.#end(end) : this.fail(new Error(messageOf(error), { cause: error })));
    this.request(NAMELESS, { case: "finish", value }, () => this.#end(end), reject);
  }

  #end(end: TurnCompletion): void {
    if (!this.#ended) {
      this.#ended = true;
      this.#eager = false;
      this.#pending.clear();
      this.branches.close();
      this.attempts.forEach((attempt) => attempt.detach());
      this.unstarted?.forEach((name, nonce) => this.reporter?.unstarted?.(this, name, nonce));
      this.#writes?.forEach((resolve) => resolve(interrupted()));
      this.#environment.end(this, end);
    }
  }
}

function interrupted(): CallOutcome {
  return { case: "error", value: errorToWire(new CallboardError(Code.CANCELLED, "CANCELLED", "The execution has ended."), false) };
}
