/**
 * Sagas: multi-step operations across actors, in which each step can have a compensation that undoes it. Despite
 * crashes, a saga either completes all steps or compensates the ones that ran.
 *
 * The progress is stored in the state of one durable actor, the coordinator. The coordinator sends itself one-way
 * calls, each of which runs one step. All SDKs use the same protocol: see sdks/SAGA.md.
 */
import type { Awaitable, Ctx, DeepReadonly } from "./actor.js";
import type { Duration } from "./duration.js";
import { toMillis } from "./duration.js";
import { ActorError, CallboardError, Code, isCallboardError } from "./errors.js";
import { uuidv7 } from "./ids.js";
import type { CallIdScheme } from "./turn/calls.js";
import { TurnContext } from "./turn/context.js";

/** The status of a saga. */
export type SagaStatus = "running" | "done" | "compensating" | "compensated" | "failed";

/** One step of a saga. */
export interface SagaStep<State, Data> {
  /** The step's name, unique within the saga. It is stored in the progress. */
  readonly name: string;
  /** Earlier names of this step, so that sagas in progress survive a rename. */
  readonly formerly?: readonly string[];
  /**
   * Runs the step. It may modify `data` in place or return a new value. Calls made through `ctx` are applied once,
   * however often the step runs.
   *
   * Throwing an ActorError declares that the step changed nothing, so only the earlier steps are compensated. Therefore
   * make only one call that changes something, or undo your changes before you throw. After any other error, including
   * a crash of a called actor, the step is retried.
   */
  readonly action: (ctx: Ctx<State>, data: Data) => Awaitable<Data | void>;
  /**
   * Undoes the step. The compensation also runs for a step that used up its attempts and may never have taken effect.
   * The compensation must therefore check that there is something to undo.
   */
  readonly compensate?: (ctx: Ctx<State>, data: Data) => Awaitable<Data | void>;
}

/** The stored progress of a saga. */
export interface SagaProgress<Data> {
  /** The saga's id. */
  id: string;
  /** The saga's status. */
  status: SagaStatus;
  /** The step to run or compensate next. When the saga has finished, this is the last step that was processed. */
  step: string;
  /** The sequence number of the most recently scheduled turn. */
  turn: number;
  /** The number of failed attempts of the current step or compensation. */
  attempt: number;
  /**
   * The number of rejected compensation attempts. It is always 0, except in sagas that an earlier SDK version started
   * to compensate.
   */
  refused: number;
  /**
   * For each call of the current step, by call index: how many times it has needed a new request id. See
   * `CallIdScheme`.
   */
  again?: Record<string, number>;
  /** The application data that the steps share. */
  data: Data;
  /** The error that caused the compensation, or the latest failure of the current step. */
  error: { step: string; reason: string; message: string } | null;
}

/**
 * The argument of the calls that the coordinator sends to itself. Such a call either runs a step (`turn`) or checks for
 * a lost turn (`watch`).
 */
export interface SagaTurn {
  readonly saga: string;
  readonly turn?: number;
  readonly watch?: number;
}

/** The definition of a saga. */
export interface SagaSpec<State, Data> {
  /** The steps, in order. At least one is required. */
  readonly steps: readonly SagaStep<State, Data>[];
  /** Reads the progress from the coordinator's state. */
  readonly load: (state: State) => SagaProgress<Data> | undefined;
  /** Writes the progress to the coordinator's state. */
  readonly save: (state: State, progress: SagaProgress<Data>) => void;
  /** The wire name of the coordinator's action that calls `turn`. Default "saga". */
  readonly action?: string;
  /** The maximum number of attempts of a step or compensation. Default 10. */
  readonly attempts?: number;
  /**
   * The interval of the watchdog, which retries a step whose turn was lost, for example to a timeout. Must exceed the
   * type's turn timeout. Default 1 minute.
   */
  readonly watch?: Duration;
}

const ATTEMPTS = 10;
const WATCH: Duration = "1m";
/**
 * The first retry delay. It doubles each time, so ten attempts are enough to outlast a faulty deploy that takes a
 * minute to fix.
 */
const RETRY_BASE_MS = 200;
const ACTION = "saga";

/**
 * Reasons for which Callboard rejects a call before it runs. After any other Callboard error, the call may have run.
 */
const REFUSALS: ReadonlySet<string> = new Set([
  "INVALID_ARGUMENT",
  "INVALID_ACTOR_KEY",
  "PAYLOAD_TOO_LARGE",
  "METADATA_TOO_LARGE",
  "CALL_CYCLE",
  "CHAIN_TOO_LONG",
]);

/**
 * Defines a saga.
 *
 * @throws TypeError if it has no steps, or two steps have the same name.
 */
export function defineSaga<State, Data>(spec: SagaSpec<State, Data>): Saga<State, Data> {
  return new Saga(spec);
}

/** A saga whose coordinator has the state type `State`. Create one with `defineSaga`. */
export class Saga<State, Data> {
  readonly #spec: SagaSpec<State, Data>;
  readonly #places: ReadonlyMap<string, number>;

  /** @internal */
  constructor(spec: SagaSpec<State, Data>) {
    this.#spec = spec;
    const names = spec.steps.flatMap(({ name, formerly = [] }, place) => [name, ...formerly].map((each) => [each, place] as const));
    this.#places = new Map(names);
    if (spec.steps.length === 0 || this.#places.size !== names.length) {
      throw new TypeError("A saga needs at least one step, and its step names must be unique.");
    }
  }

  /**
   * Starts the saga in the coordinator's current turn. The steps run after the turn commits.
   *
   * @returns The saga's id.
   * @throws ActorError SAGA_RUNNING if the coordinator's previous saga has not finished.
   */
  start(ctx: Ctx<State>, data: Data): string {
    const status = this.status(ctx.state);
    if (status === "running" || status === "compensating") {
      throw new ActorError(
        Code.FAILED_PRECONDITION,
        "SAGA_RUNNING",
        "This actor's previous saga has not finished. No saga was started; wait for it to finish, or use another key.",
      );
    }
    const id = uuidv7();
    const step = this.#step(0).name;
    const progress = { id, status: "running", step, turn: 1, attempt: 0, refused: 0, again: {}, data, error: null } as const;
    this.#spec.save(ctx.state, { ...progress });
    this.#tell(ctx, { saga: id, turn: 1 }, 0);
    this.#watch(ctx, progress);
    return id;
  }

  /** Returns the status of the coordinator's saga, or undefined if none was ever started. */
  status(state: State | DeepReadonly<State>): SagaStatus | undefined {
    return this.#spec.load(state as State)?.status;
  }

  /**
   * Resumes the compensation of a failed saga, and resets its attempt count.
   *
   * @throws ActorError SAGA_NOT_FAILED if the saga's status is not "failed".
   */
  resume(ctx: Ctx<State>): void {
    const progress = this.#load(ctx);
    if (progress?.status !== "failed") {
      throw new ActorError(Code.FAILED_PRECONDITION, "SAGA_NOT_FAILED", "Only a failed saga can be resumed.");
    }
    this.#scheduleTurn(ctx, { ...progress, status: "compensating", attempt: 0 }, 0);
    this.#watch(ctx, { ...progress, turn: progress.turn + 1 });
  }

  /**
   * Handles a call that the coordinator sent to itself. The coordinator's saga action should call this method and do
   * nothing else.
   */
  async turn(ctx: Ctx<State>, told: SagaTurn): Promise<void> {
    const progress = this.#load(ctx);
    if (progress === undefined || progress.id !== told.saga || !isInProgress(progress)) {
      return;
    }
    if (!this.#places.has(progress.step)) {
      ctx.log.error("saga is at a step that this host does not define; deploy code with that step, or list its old name in the renamed step's formerly option", {
        saga: progress.id,
        step: progress.step,
      });
      if (told.watch) {
        this.#watch(ctx, progress);
      }
    } else if (told.watch) {
      this.#checkForLostTurn(ctx, progress, told.watch);
    } else if (told.turn === progress.turn) {
      await this.#run(ctx, progress);
    }
  }

  async #run(ctx: Ctx<State>, progress: SagaProgress<Data>): Promise<void> {
    const { id, status, refused, again = {} } = progress;
    const step = this.#step(this.#place(progress));
    const backwards = status === "compensating";
    const run = backwards ? step.compensate : step.action;
    const undo = backwards ? `/undo${refused === 0 ? "" : refused}` : "";
    const naming: CallIdScheme = {
      prefix: `${id}/${progress.step}${undo}`,
      again: { ...again },
      needsNewId: (error) => isCrashOf(error) || (backwards && error.fromActor && error.retry === "never"),
      callsNeedingNewId: new Set(),
      next: 0,
    };
    try {
      const data = (await turnContext(ctx).named(naming, () => run?.(ctx, progress.data))) as Data;
      turnContext(ctx).nextOf(undefined);
      this.#advance(ctx, { ...progress, data: data ?? progress.data });
      // Encode the state here, so that data that cannot be stored fails the step instead of stalling the saga.
      turnContext(ctx).writtenState();
    } catch (error) {
      if (turnContext(ctx).isOver) {
        throw error;
      }
      turnContext(ctx).undo();
      const next = Object.fromEntries([...naming.callsNeedingNewId].map((call) => [call, (again[call] ?? 0) + 1]));
      // Reload the progress, because the step may have modified it before the rollback.
      this.#failed(ctx, { ...(this.#load(ctx) ?? progress), again: { ...naming.again, ...next } }, error);
    }
  }

  #advance(ctx: Ctx<State>, progress: SagaProgress<Data>): void {
    const backwards = progress.status === "compensating";
    let place = this.#place(progress) + (backwards ? -1 : 1);
    while (backwards && place >= 0 && this.#step(place).compensate === undefined) {
      place -= 1;
    }
    const moved = { ...progress, attempt: 0, refused: 0, again: {}, error: backwards ? progress.error : null };
    if (place < 0 || place === this.#spec.steps.length) {
      this.#spec.save(ctx.state, { ...moved, status: backwards ? "compensated" : "done" });
    } else {
      this.#scheduleTurn(ctx, { ...moved, step: this.#step(place).name }, 0);
    }
  }

  #failed(ctx: Ctx<State>, progress: SagaProgress<Data>, error: unknown, delayMs?: number): void {
    const attempt = progress.attempt + 1;
    const reason = isCallboardError(error) ? error.reason : "ACTION_ERROR";
    const message = isCallboardError(error) && !hasExceptionText(error) ? error.message : unexpected(progress.id);
    // Keep the error that caused the compensation, unless the compensation itself has used up its attempts.
    const isReported = progress.status === "running" || attempt >= (this.#spec.attempts ?? ATTEMPTS);
    const failure = isReported ? { step: progress.step, reason, message } : progress.error;
    const failed = { ...progress, attempt, error: failure };
    // Log a stack trace only for unexpected exceptions.
    const facts = isCallboardError(error) ? { reason, error: error.message } : { error };
    ctx.log.warn("saga step failed", { saga: progress.id, step: progress.step, attempt, ...facts });
    if (progress.status === "running" && isRefusal(error)) {
      this.#startCompensation(ctx, failed, this.#place(progress) - 1);
      return;
    }
    const askedMs = isCallboardError(error) ? error.retryAfterMs : 0;
    // Keep the pause below the watchdog interval, so that a delayed retry is not mistaken for a lost turn.
    const longestMs = toMillis(this.#spec.watch ?? WATCH) / 2;
    const pauseMs = Math.min(longestMs, Math.max(askedMs, RETRY_BASE_MS * 2 ** (attempt - 1)));
    this.#retry(ctx, failed, delayMs ?? Math.round(pauseMs));
  }

  /**
   * Retries the current step or compensation. If no attempts are left:
   *
   * - For a step, the saga starts compensating. The current step is compensated too, because it may have taken effect.
   * - For a compensation, the saga fails.
   */
  #retry(ctx: Ctx<State>, progress: SagaProgress<Data>, delayMs: number): void {
    if (progress.attempt < (this.#spec.attempts ?? ATTEMPTS)) {
      this.#scheduleTurn(ctx, progress, delayMs);
    } else if (progress.status === "running") {
      this.#startCompensation(ctx, progress, this.#place(progress));
    } else {
      this.#spec.save(ctx.state, { ...progress, status: "failed" });
    }
  }

  /** Starts compensating, from the given step backwards. */
  #startCompensation(ctx: Ctx<State>, progress: SagaProgress<Data>, from: number): void {
    let place = from;
    while (place >= 0 && this.#step(place).compensate === undefined) {
      place -= 1;
    }
    if (place < 0) {
      this.#spec.save(ctx.state, { ...progress, status: "compensated" });
      return;
    }
    const { name } = this.#step(place);
    this.#scheduleTurn(ctx, { ...progress, status: "compensating", step: name, attempt: 0, refused: 0, again: {} }, 0);
  }

  #checkForLostTurn(ctx: Ctx<State>, progress: SagaProgress<Data>, watched: number): void {
    if (progress.turn === watched) {
      const error = new CallboardError(Code.UNKNOWN, "TURN_VANISHED", "A turn of the saga did not complete.", {
        retry: "same-id",
      });
      this.#failed(ctx, progress, error, 0);
    }
    const now = this.#load(ctx);
    if (now !== undefined && isInProgress(now)) {
      this.#watch(ctx, now);
    }
  }

  /** Schedules the saga's next turn. */
  #scheduleTurn(ctx: Ctx<State>, progress: SagaProgress<Data>, delayMs: number): void {
    const turn = progress.turn + 1;
    this.#spec.save(ctx.state, { ...progress, turn });
    this.#tell(ctx, { saga: progress.id, turn }, delayMs);
  }

  #watch(ctx: Ctx<State>, { id, turn }: Pick<SagaProgress<Data>, "id" | "turn">): void {
    this.#tell(ctx, { saga: id, watch: turn }, this.#spec.watch ?? WATCH);
  }

  #tell(ctx: Ctx<State>, turn: SagaTurn, delay: Duration): void {
    ctx.tell(turnContext(ctx).own(this.#spec.action ?? ACTION, turn), delay === 0 ? {} : { delay });
  }

  #load(ctx: Ctx<State>): SagaProgress<Data> | undefined {
    return this.#spec.load(ctx.state);
  }

  #place(progress: SagaProgress<Data>): number {
    return this.#places.get(progress.step) as number;
  }

  #step(place: number): SagaStep<State, Data> {
    return this.#spec.steps[place] as SagaStep<State, Data>;
  }
}

function isInProgress({ status }: SagaProgress<unknown>): boolean {
  return status === "running" || status === "compensating";
}

/** Returns true if the error means that the step had no effect and that a retry cannot help. */
function isRefusal(error: unknown): boolean {
  if (!isCallboardError(error) || isCrashOf(error)) {
    return false;
  }
  return error.fromActor ? error.retry === "never" : REFUSALS.has(error.reason);
}

/** Returns true if a called actor or its host crashed. The crash is stored as that call's result. */
function isCrashOf({ crashed, reason }: CallboardError): boolean {
  return crashed || reason === "ACTION_ERROR" || reason === "TURN_CRASHED_HOST";
}

/** Returns true for errors whose text a node hides from callers, because it can contain addresses, SQL or secrets. */
function hasExceptionText({ crashed, reason }: CallboardError): boolean {
  return crashed || ["ACTION_ERROR", "INIT_FAILED", "STATE_UNREADABLE"].includes(reason);
}

/**
 * Returns a generic message to store in the progress instead of an exception's text. Coordinators often return their
 * progress to callers, and callers must not see that text.
 */
function unexpected(saga: string): string {
  return `The step failed with an unexpected error. An operator can find the cause in the host's log by the saga id ${saga}.`;
}

/** Casts the public context to the SDK's `TurnContext`. */
function turnContext(ctx: object): TurnContext {
  if (!(ctx instanceof TurnContext)) {
    throw new TypeError("A saga needs the original context object that was passed to the action.");
  }
  return ctx;
}
