/** The handle with which a workflow function performs its operations. */
import { AsyncResource } from "node:async_hooks";

import { create, isMessage, toBinary } from "@bufbuild/protobuf";

import type { Awaitable } from "../actor.js";
import { addressToId } from "../address.js";
import { millis, retryPolicyOf } from "../binding.js";
import type { Codec } from "../codec.js";
import { NO_VALUE } from "../codec.js";
import type { RetrySettings } from "../definition.js";
import type { Call } from "../describe.js";
import type { Duration } from "../duration.js";
import type { FlowLimit, StepOperation, UndoOperation, WorkflowResponse } from "../gen/callboard/host/v1/workflow_pb.js";
import { CallOperationSchema, FlowLimitSchema, SignalOperationSchema, SleepOperationSchema, StepOperationSchema } from "../gen/callboard/host/v1/workflow_pb.js";
import type { Logger } from "../logger.js";
import type { StreamType } from "../streams/definition.js";
import { endCall } from "../streams/definition.js";
import { toStringValues } from "../string-values.js";
import { unixMillis } from "../turn/outputs.js";
import { currentOrigin, runAs, runOutside } from "../turn/unawaited-errors.js";
import { deriveKey, EMPTY } from "./attempt.js";
import type { AnySignals, Decoded, Encodable, ValueType, WorkflowDef } from "./definition.js";
import { codecOf, signalAction } from "./definition.js";
import type { Compensation, Operation, Request, WorkflowExecution } from "./execution.js";
import { FalseSignals } from "./false-signals.js";
import { OPERATION } from "./native-races.js";
import type { Executor } from "./operation-promise.js";
import { OperationPromise } from "./operation-promise.js";
import { RaceBranch } from "./race-branch.js";
import { SignalPromise, SignalWait } from "./signal-wait.js";
import { watchCaptured, watchUndo } from "./captured.js";
import type { Step, StepContext } from "./step.js";
import { runStep } from "./step.js";
import { bindArguments } from "./step-arguments.js";
import { ANY_VALUE, declaredResult, fingerprint } from "./values.js";

/** A limit on concurrency, on rate, or on both. All runs that use the same workflow and key share it. */
export interface Limit {
  readonly key: string;
  /** The number of permits that may be held at a time. */
  readonly concurrency?: number;
  /** The number of permits that may be granted within any `period`, which is 1 s by default. */
  readonly rate?: number;
  readonly period?: Duration;
  /** The workflow whose limit to share. Default: the run's own. */
  readonly workflow?: string;
}

/** The options of a step whose result is a `T`. */
export interface StepOptions<T> {
  /** Default: 10 attempts, with pauses from 1 s to 1 minute. */
  readonly retry?: RetrySettings;
  /** The time limit of one attempt. Default 5 minutes. */
  readonly timeout?: Duration;
  /** The limit from which each attempt needs a permit. */
  readonly limit?: Limit;
  /** The compensation. It gets no result if the step failed, but may have taken effect. */
  readonly undo?: (result: T | undefined, step: StepContext) => unknown;
}

/** The options of a call or a child whose result is a `T`. */
export interface WorkflowCallOptions<T> {
  readonly metadata?: Readonly<Record<string, string>>;
  /** Returns the compensating call, if any. It gets no result if the operation failed, but may have taken effect. */
  readonly undo?: (result: T | undefined) => Call | null | undefined | void;
}

/** The branch that has won a race, and its result. */
export type RaceResult<Results> = { [K in keyof Results]: { readonly winner: K; readonly value: Awaited<Results[K]> } }[keyof Results];

/** A signal's value, and the principal that sent it. The sender is undefined if authentication is off. */
export interface ReceivedSignal<Value> {
  readonly value: Value;
  readonly sender: string | undefined;
}

/** Like `NoInfer`, but lets a body declare fewer parameters than there are arguments. */
type Given<Args extends unknown[]> = [Args][Args extends unknown ? 0 : never];

const STATUS_BYTES_MAX = 16 * 1_024;
const DEFAULT_STEP = create(StepOperationSchema);
const CONTEXT_TYPE = "CallboardStep";
/** The largest number of attempts that the protocol can express. */
const ATTEMPTS_MAX = 2 ** 32 - 1;
const RETRY_KEYS: readonly string[] = ["attempts", "pause", "maxPause", "reasons"] satisfies (keyof RetrySettings)[];
/** Each unknown key is logged once, because every replay passes it again. */
const loggedRetryKeys = new Set<string>();
const ignore = (): void => {};

/** The first argument of a workflow function. Each operation needs a name that is unique within the run. */
export class Workflow<Signals = AnySignals, Input = unknown, Status = unknown> {
  /** The run's id. */
  readonly id: string;
  readonly #execution: WorkflowExecution;
  readonly #prefix: string;
  readonly #shielded: boolean;

  /** @internal */
  constructor(execution: WorkflowExecution, prefix: string, shielded: boolean) {
    this.id = execution.spec.actor.key;
    this.#execution = execution;
    this.#prefix = prefix;
    this.#shielded = shielded;
  }

  /**
   * Runs `body` and stores its result. An object of your own class needs a codec in the option `result`. The body receives
   * a copy of `args` after its context. Other arguments in a replay block the run.
   */
  step<V extends ValueType, Args extends unknown[]>(
    name: string,
    body: (step: StepContext, ...args: Given<Args>) => Awaitable<NoInfer<Encodable<V>>>,
    options: StepOptions<NoInfer<Decoded<V>>> & { readonly result: V; readonly args: readonly [...Args] },
  ): Promise<Decoded<V>>;
  step<T, Args extends unknown[]>(
    name: string,
    body: (step: StepContext, ...args: Given<Args>) => T,
    options: StepOptions<NoInfer<Awaited<T>>> & { readonly args: readonly [...Args] },
  ): Promise<Awaited<T>>;
  step<V extends ValueType>(name: string, body: (step: StepContext) => Awaitable<NoInfer<Encodable<V>>>, options: StepOptions<NoInfer<Decoded<V>>> & { readonly result: V }): Promise<Decoded<V>>;
  step<T>(name: string, body: (step: StepContext) => T, options?: StepOptions<NoInfer<Awaited<T>>>): Promise<Awaited<T>>;
  step(name: string, run: (step: StepContext, ...args: any[]) => unknown, options: StepOptions<any> & { result?: ValueType; args?: readonly unknown[] } = {}): Promise<unknown> {
    const { args, retry } = options;
    const undo = watchUndo(this.#execution, this.#prefix + name, options.undo);
    if (retry) {
      logUnknownKeys(this.#execution.logger, name, retry);
    }
    this.#execution.branches.falseSignals?.onStep(run);
    const context = new AsyncResource(CONTEXT_TYPE);
    const codec = options.result === undefined ? ANY_VALUE : declaredResult(codecOf(options.result));
    const compensation = undo && this.#compensation(codec, (order, result) => this.#undoStep(order, (step) => undo(result, step), context));
    const body = args ? bindArguments(this.#execution, this.#prefix + name, run, args) : run;
    const settings = args?.length ? { ...settingsOf(options), arguments: fingerprint(args) } : settingsOf(options);
    const step = { name: this.#fullName(name), shielded: this.#shielded, undo: compensation, settings, codec, resultType: options.result, context, body };
    return this.#step(watchCaptured(this.#execution, step, run));
  }

  /** Waits for a duration. */
  sleep(name: string, duration: Duration): Promise<void> {
    return this.#request(this.#operation(name), { case: "sleep", value: create(SleepOperationSchema, { durationMs: waitMs(duration) }) }, ignore);
  }

  /** Waits until a time. */
  sleepUntil(name: string, time: Date): Promise<void> {
    return this.#request(this.#operation(name), { case: "sleep", value: create(SleepOperationSchema, { untilMs: BigInt(unixMillis(time)) }) }, ignore);
  }

  /** Stores the current time, so that a replay sees the same one. */
  now(name: string): Promise<Date> {
    return this.#request(this.#operation(name), { case: "sleep", value: create(SleepOperationSchema) }, ({ endedAtMs }) => new Date(Number(endedAtMs)));
  }

  /**
   * Waits for a signal, and returns its value. With a timeout, returns `{ value }`, or undefined if no signal arrived.
   * The operation has the signal's name, so use a scope to wait for the same signal again.
   */
  signal<K extends keyof Signals & string>(name: K): Promise<Decoded<Signals[K]>>;
  signal<K extends keyof Signals & string>(name: K, options: { readonly timeout: Duration }): Promise<{ readonly value: Decoded<Signals[K]> } | undefined>;
  signal(name: string, { timeout }: { readonly timeout?: Duration } = {}): Promise<unknown> {
    return this.#signal(name, timeout, (value) => (timeout === undefined ? value : { value }));
  }

  /** Like `signal`, but returns the value together with its sender. */
  signalWithSender<K extends keyof Signals & string>(name: K): Promise<ReceivedSignal<Decoded<Signals[K]>>>;
  signalWithSender<K extends keyof Signals & string>(name: K, options: { readonly timeout?: Duration }): Promise<ReceivedSignal<Decoded<Signals[K]>> | undefined>;
  signalWithSender(name: string, { timeout }: { readonly timeout?: Duration } = {}): Promise<unknown> {
    return this.#signal(name, timeout, (value, { sender }) => ({ value, sender: sender || undefined }));
  }

  /** Ends a stream that steps have written. With `error`, the stream's status becomes `failed`. */
  endStream(name: string, type: StreamType, key: string, { error }: { readonly error?: string } = {}): Promise<void> {
    return this.tell(name, endCall(type, key, error));
  }

  /** Calls an actor exactly once, and returns its reply: `wf.call("credit", to(wallet, id).add(10))`. */
  call<Reply>(name: string, call: Call<Reply>, options: WorkflowCallOptions<NoInfer<Reply>> = {}): Promise<Reply> {
    return this.#call("call", this.#operation(name), call, options);
  }

  /** Calls an actor exactly once, without waiting for its reply. */
  tell(name: string, call: Call, options: Pick<WorkflowCallOptions<never>, "metadata"> = {}): Promise<void> {
    return this.#request(this.#operation(name), this.#callRequest("tell", call, options.metadata), ignore);
  }

  /** Starts another run, and returns its result. Without the option `id`, the node chooses the id. */
  child<I, R>(name: string, def: WorkflowDef<I, R>, input: NoInfer<I>, options: WorkflowCallOptions<NoInfer<R>> & { readonly id?: string } = {}): Promise<R> {
    const target = { system: "", type: def.type, key: options.id ?? "" };
    return this.#call("child", this.#operation(name), { target, action: { ...def.actions.run, name: "" }, argument: input }, options);
  }

  /** Runs the branches, and stops the others when one has ended. Each branch must use the handle that it receives. */
  race<Results>(name: string, branches: { readonly [K in keyof Results]: (wf: Workflow<Signals, Input, Status>) => Results[K] }): Promise<RaceResult<Results>> {
    const operation = this.#operation(name);
    this.#execution.hasRaces = true;
    const outcomes = new Map<unknown, { readonly race: RaceBranch; readonly outcome: Promise<any> }>();
    return handled(this.#execution, (resolve, reject) => {
      const decide = ({ response: { value: winner } }: WorkflowResponse): void => {
        const outcome = outcomes.get(winner)?.outcome ?? Promise.reject(new Error(`The race "${operation.name}" lacks its stored winner, the branch "${String(winner)}".`));
        outcomes.forEach((rival, branch) => branch === winner || rival.race.lose(rival.outcome));
        outcome.then(resolve, reject);
      };
      for (const [branch, run] of Object.entries<(wf: Workflow<Signals, Input, Status>) => unknown>(branches)) {
        const { spec: { actor, action }, branches: scheduler } = this.#execution;
        const race = new RaceBranch(scheduler, `${operation.name}/${branch}`, this.#enclosingRace());
        const outcome = runAs({ actor, action, branches: scheduler, race }, async () => ({ winner: branch, value: await race.start(run, this.scope(`${name}/${branch}`)) }));
        const report = (): void => {
          this.#execution.checkBranch(operation.name);
          this.#execution.request(operation, { case: "raceBranch", value: branch }, decide, reject);
        };
        outcomes.set(branch, { race, outcome });
        outcome.then(report, report);
      }
      if (outcomes.size === 0) {
        throw new TypeError(`The race "${operation.name}" needs at least one branch.`);
      }
    });
  }

  /** Waits for a permit, which the run holds until it releases it or ends. */
  limit(name: string, limit: Limit): Promise<void> {
    return this.#request(this.#operation(name), { case: "permit", value: flowLimitOf(limit) }, ignore);
  }

  /** Returns the permit of the `limit` with this name. It does not wait. */
  release(name: string): void {
    this.#execution.notify("release", this.#operation(name), { case: "release", value: EMPTY });
  }

  /** Sets the custom status, or clears it with `undefined`. The default type is the workflow's `status`. */
  setStatus(status: Status | undefined): void;
  setStatus<V extends ValueType>(status: NoInfer<Encodable<V>> | undefined, type: V): void;
  setStatus(status: unknown, type: ValueType | undefined = this.#execution.def.spec.status): void {
    this.#checkOutsideStep("setStatus");
    if (type === undefined && isMessage(status)) {
      throw new TypeError(`The status is a ${status.$typeName}. Pass its schema as the second argument, or as the workflow's option "status".`);
    }
    const value = status === undefined ? NO_VALUE : this.#execution.encode(codecOf(type), status, STATUS_BYTES_MAX, "The status");
    this.#execution.notify("setStatus", { name: "" }, { case: "customStatus", value });
  }

  /** Returns false for a run that passed this point before the code had this operation. */
  patched(name: string): Promise<boolean> {
    const operation = this.#operation(name);
    const patches = (this.#execution.patches ??= new Map());
    const outcome = patches.get(operation.name) ?? this.#request(operation, { case: "patch", value: EMPTY }, ({ response }) => response.value === true);
    patches.set(operation.name, outcome);
    this.#execution.branches.unread.addPatch(operation.name, outcome);
    return outcome;
  }

  /** Starts the function again with a new input and an empty journal. Write `return wf.restart(input)`. */
  restart(input: Input): Promise<never> {
    const value = this.#execution.encode(this.#execution.def.actions.run.input, input);
    const operation = { ...this.#operation("restart"), name: "" };
    this.#execution.checkRestart(value);
    return this.#start<never>(operation, (_, reject) =>
      this.#execution.checkEnd("restart", () => this.#execution.request(operation, { case: "restart", value }, ignore, reject)),
    );
  }

  /** Returns a handle that prefixes the names of its operations with `NAME/`. */
  scope(name: string): Workflow<Signals, Input, Status> {
    return new Workflow(this.#execution, `${this.#prefix}${name}/`, this.#shielded);
  }

  /** Returns a handle whose operations also run after a cancellation. */
  shielded(): Workflow<Signals, Input, Status> {
    return new Workflow(this.#execution, this.#prefix, true);
  }

  #checkOutsideStep(name: string): void {
    const origin = currentOrigin();
    if (origin?.isStep && origin.actor === this.#execution.spec.actor) {
      throw new Error(`The operation "${name}" is inside the step "${origin.action}", whose body a replay does not run. Move it out of the step.`);
    }
  }

  #fullName(name: string): string {
    const fullName = this.#prefix + name;
    this.#checkOutsideStep(name);
    this.#execution.checkBranch(fullName);
    return fullName;
  }

  #operation(name: string): Operation {
    return { name: this.#fullName(name), shielded: this.#shielded };
  }

  #enclosingRace(): RaceBranch | undefined {
    const origin = currentOrigin();
    return origin?.branches === this.#execution.branches ? origin.race : undefined;
  }

  /** Like `handled`, for a promise that contains no other operations. */
  #start<T>({ name, shielded }: Operation, start: Executor<T>): Promise<T> {
    const promise: OperationPromise<T> & { [OPERATION]?: true } = handled(this.#execution, start);
    promise[OPERATION] = true;
    if (this.#execution.hasRaces) {
      this.#enclosingRace()?.add(name, promise, shielded === true);
    }
    return promise;
  }

  #step(step: Step): Promise<unknown> {
    return this.#start(step, (resolve, reject) => runOutside(() => runStep(this.#execution, step, resolve, reject)));
  }

  #undoStep({ name, of, idempotencyKey }: UndoOperation, undo: (step: StepContext) => unknown, context = new AsyncResource(CONTEXT_TYPE)): Promise<unknown> {
    const { number, token } = this.#execution;
    // An older node sends no key, and an HTTP host has no token.
    const stepKey = idempotencyKey || (number === 0 && token !== "" ? deriveKey(token, of) : "");
    return this.#step({ name, stepKey, settings: DEFAULT_STEP, codec: ANY_VALUE, context, body: async (step) => void (await undo(step)) });
  }

  #signal(name: string, timeout: Duration | undefined, read: (value: unknown, frame: WorkflowResponse) => unknown): Promise<unknown> {
    const value = create(SignalOperationSchema, { signal: name, ...(timeout !== undefined && { timeoutMs: waitMs(timeout) }) });
    const operation = this.#operation(name);
    const { races } = this.#execution.branches;
    const wait = new SignalWait(operation.name, name, (isPaused) => this.#execution.number > 0 && this.#execution.send(operation, { case: "pause", value: isPaused }));
    value.mayFollowLoser = races.beginWait(wait);
    const outcome = this.#request(operation, { case: "signal", value }, (frame) => {
      const hasReceived = frame.response.case !== "timedOut";
      races.endWait(wait, hasReceived);
      if (!hasReceived) {
        return undefined;
      }
      const received = this.#signalValue(name, frame);
      const result = read(received, frame);
      if (received === false && result) {
        (this.#execution.branches.falseSignals ??= new FalseSignals()).add(name, result);
      }
      return result;
    });
    outcome.catch(() => races.endWait(wait, false));
    return new SignalPromise(outcome, wait);
  }

  #signalValue(name: string, frame: WorkflowResponse): unknown {
    const { spec } = this.#execution.def;
    const codec = signalAction(spec, name).input;
    const value = this.#execution.restore("signal", name, codec, frame);
    const type = spec.signals && Object.hasOwn(spec.signals, name) ? spec.signals[name] : undefined;
    this.#execution.checkDefaults(`the signal "${name}"`, type, codec, frame.response.case === "value" ? frame.response.value : undefined, value);
    return value;
  }

  #request<T>(operation: Operation, request: Request, read: (frame: WorkflowResponse) => T): Promise<T> {
    return this.#start(operation, (resolve, reject) => this.#execution.request(operation, request, (frame) => resolve(read(frame)), reject));
  }

  #call<T>(kind: "call" | "child", operation: Operation, call: Call, { undo: given, metadata }: WorkflowCallOptions<T>): Promise<T> {
    const { output } = call.action;
    const undo = watchUndo(this.#execution, operation.name, given);
    const compensation = undo && this.#compensation(output, (order, result) => {
      const inverse = undo(result);
      return inverse ? this.#request({ name: order.name }, this.#callRequest("call", inverse, metadata), ignore) : this.#undoStep(order, ignore);
    });
    const read = (frame: WorkflowResponse) => this.#execution.restore(kind, operation.name, output, frame, output.replySchema);
    return this.#request({ ...operation, undo: compensation }, this.#callRequest(kind, call, metadata), read);
  }

  #callRequest(kind: "call" | "tell" | "child", { target, action, argument }: Call, metadata: Readonly<Record<string, string>> = {}): Request {
    const payload = this.#execution.encode(action.input, argument);
    const fields = { target: addressToId(target), action: action.name, payload, metadata: toStringValues({ ...metadata }, "metadata") };
    return { case: kind, value: create(CallOperationSchema, fields) };
  }

  #compensation<T>(codec: Codec<T>, run: (order: UndoOperation, result: T | undefined) => Promise<unknown>): Compensation {
    return (order) => run(order, order.value && this.#execution.decode(codec, order.value));
  }
}

/** Creates a promise whose rejection counts as handled, because an operation can fail before the function awaits it. */
function handled<T>({ branches }: WorkflowExecution, start: Executor<T>): OperationPromise<T> {
  const promise: OperationPromise<T> = new OperationPromise<T>((resolve, reject) =>
    start(resolve, (error) => {
      promise.onSettled(ignore);
      branches.unread.add(promise, error);
      reject(error);
    }),
  );
  return promise;
}

/** The time until a deadline is negative once the deadline has passed. */
function waitMs(duration: Duration): bigint {
  return millis(typeof duration === "number" ? Math.max(duration, 0) : duration);
}

function logUnknownKeys(logger: Logger, step: string, retry: RetrySettings): void {
  for (const key of Object.keys(retry)) {
    if (!RETRY_KEYS.includes(key) && !loggedRetryKeys.has(key)) {
      loggedRetryKeys.add(key);
      runOutside(() => logger.log("warn", `a step's option "retry" has an unknown key, which is ignored: use ${RETRY_KEYS.join(", ")}`, { step, key }));
    }
  }
}

function settingsOf({ retry, timeout, limit }: StepOptions<never>): StepOperation {
  if ((retry ?? timeout ?? limit) === undefined) {
    return DEFAULT_STEP;
  }
  const policy = retry?.attempts === Infinity ? { ...retry, attempts: ATTEMPTS_MAX } : retry;
  const fields = { timeoutMs: millis(timeout), ...(policy && { retry: retryPolicyOf(policy) }), ...(limit && { limit: flowLimitOf(limit) }) };
  const settings = create(StepOperationSchema, fields);
  // Reject invalid numbers now, because an eager step's request is encoded after its body has started.
  toBinary(StepOperationSchema, settings);
  return settings;
}

function flowLimitOf({ period, ...limit }: Limit): FlowLimit {
  return create(FlowLimitSchema, { ...limit, periodMs: millis(period) });
}
