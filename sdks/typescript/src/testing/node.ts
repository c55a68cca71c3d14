/** Simulates a node for the test kit: the activation, mailbox, commits and stored outcomes of one actor. */
import type { Binding } from "../binding.js";
import { samePayload } from "../codec.js";
import type { ActionSettings, AnyAction } from "../definition.js";
import { INIT_NAMES } from "../definition.js";
import type { Duration } from "../duration.js";
import { toMillis } from "../duration.js";
import { CallboardError, Code, errorFromWire, errorToWire, isCallboardError } from "../errors.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import { requestIdOf } from "../ids.js";
import type { ActorAddress } from "../invoker.js";
import type { Logger } from "../logger.js";
import type { CallRequest } from "../turn/calls.js";
import type { ActorImage, Execution, TurnCompletion, TurnOutcome, TurnSpec, TurnEnvironment } from "../turn/execution.js";
import { principalOf } from "../turn/principal.js";
import { TIMER_ENTRY } from "../turn/timers.js";
import { checkCall, checkTurnCall, checkType } from "./limits.js";
import { KitLog } from "./log.js";
import type { PendingTimer } from "./named-timers.js";
import type { RecordedTurn } from "./recording.js";
import { isFinalError } from "./retries.js";
import type { KitEnd } from "./runner.js";
import { DEFAULT_TIMEOUT_MS, KitRunner } from "./runner.js";
import { StubRegistry } from "./stubs.js";
import type { CallMade, SelfCall } from "./outbox.js";
import { KitOutbox } from "./outbox.js";
import type { KitCallOptions } from "./test-kit.js";
import { KitTimers } from "./timers.js";

/** A call to the actor under test. */
export interface KitCall {
  readonly action: AnyAction;
  readonly argument: unknown;
  readonly options: KitCallOptions;
  /** True for a one-way call, which is retried according to the action's retry policy. */
  readonly told?: boolean;
  /** False if no caller timeout applies, as for one-way calls and timers. */
  readonly waited?: boolean;
  /** The already encoded argument of a one-way call. */
  readonly encoded?: Payload | undefined;
  /** The named timer that makes the call. */
  readonly timer?: PendingTimer | undefined;
  /** Receives the messages of a streaming action. */
  readonly reader?: TurnEnvironment["message"];
}

/** The result of a successful call. */
export interface KitReply {
  readonly reply: Payload | undefined;
  readonly requestId: string;
  readonly revision: bigint;
  readonly durable: boolean;
  readonly replyMetadata: Record<string, string>;
}

interface Outcome {
  readonly action: string;
  readonly argument: Payload | undefined;
  readonly outcome: TurnOutcome;
  readonly revision: bigint;
  readonly atMs: number;
  readonly replyMetadata: Record<string, string>;
}

interface KitEnvironment {
  readonly now: () => number;
  readonly logger: Logger;
}

const DEFAULT_IDLE: Duration = "60s";
const DEFAULT_OUTCOMES: Duration = "10m";
const BLANK: ActorImage = { state: undefined, tags: {} };

/** Runs the calls of one actor, one after the other. */
export class KitNode {
  /** The committed state and tags. */
  image: ActorImage = BLANK;
  revision = 0n;
  active = false;
  readonly calls: CallMade[] = [];
  readonly outbox: KitOutbox;
  readonly log: KitLog;
  readonly runner: KitRunner;
  readonly stubs = new StubRegistry();

  readonly #binding: Binding;
  readonly #self: ActorAddress;
  readonly #environment: KitEnvironment;
  readonly #outcomes = new Map<string, Outcome>();
  readonly #idleMs: number;
  readonly #outcomesMs: number;
  readonly #timers: KitTimers;
  #epoch = 1n;
  #requests = 0;
  #lastCallMs: number;
  #tail: Promise<unknown> = Promise.resolve();

  constructor(binding: Binding, self: ActorAddress, environment: KitEnvironment) {
    checkType(binding.def);
    this.#binding = binding;
    this.outbox = new KitOutbox(self);
    this.log = new KitLog(binding.def, self, environment.now);
    this.runner = new KitRunner(binding, environment.logger, this.outbox.timers, (turn, request) => void this.#outgoing(turn, request));
    this.#self = self;
    this.#environment = environment;
    this.#lastCallMs = environment.now();
    this.#timers = new KitTimers(binding.def);
    const { idleTimeout = DEFAULT_IDLE, outcomes = DEFAULT_OUTCOMES } = binding.def.settings ?? {};
    this.#idleMs = toMillis(idleTimeout);
    this.#outcomesMs = Math.max(toMillis(outcomes), toMillis(DEFAULT_OUTCOMES));
  }

  /** Queues a call after the earlier ones, as an actor's mailbox does. */
  call(call: KitCall): Promise<KitReply> {
    const end = this.#tail.then(() => this.#serve(call));
    this.#tail = end.catch(() => undefined);
    return end;
  }

  /** Runs a recorded turn in isolation, with its recorded state and time. Commits nothing. */
  replay(turn: RecordedTurn): Promise<TurnCompletion> {
    const { key, action, argument, requestId, arrivedAtMs, attempt, caller } = turn;
    const def = this.#binding.actions.get(action)?.def ?? { name: action, readOnly: false };
    const baseSpec = this.#spec(def, argument, requestId, { attempt, ...(caller && { caller }) });
    const spec = { ...baseSpec, actor: { ...this.#self, key }, createdAtMs: arrivedAtMs };
    const image = { state: turn.stateBefore, tags: {} };
    const completion = this.#tail.then(() => this.runner.run({ spec, image, now: () => arrivedAtMs, callTimeoutMs: Infinity }));
    this.#tail = completion.catch(() => undefined);
    return completion;
  }

  /** Deactivates the actor after the queued calls have completed. */
  async restart(): Promise<void> {
    await this.#tail;
    this.#deactivate();
    this.#epoch += 1n;
  }

  /** Delivers the actor's due calls to itself. Returns the number of turns that ran. */
  async deliver(fault: KitCallOptions["fault"]): Promise<number> {
    let delivered = 0;
    for (; (this.outbox.dueMs ?? Infinity) <= this.#environment.now(); delivered += 1) {
      await this.#deliver(this.outbox.shift() as SelfCall, fault);
    }
    return delivered;
  }

  /** Advances the time, and runs the events that become due in order. */
  async pass(untilMs: number, setNow: (nowMs: number) => void): Promise<void> {
    const { kind } = this.#binding.def.settings ?? {};
    if (kind === "named" && !this.#timers.none && !this.runner.busy) {
      // A named actor with timers is active as soon as its type is registered.
      await this.#activate();
    }
    while (!this.runner.busy) {
      const timerMs = this.active ? this.#timers.dueMs : Infinity;
      const ownMs = this.outbox.dueMs ?? Infinity;
      const eventMs = Math.min(timerMs, ownMs, this.#idleAtMs);
      if (eventMs > untilMs) {
        break;
      }
      setNow(Math.max(this.#environment.now(), eventMs));
      if (eventMs === ownMs) {
        await this.#deliver(this.outbox.shift() as SelfCall, undefined);
      } else if (eventMs === timerMs) {
        await this.#tick();
      } else {
        this.#deactivate();
      }
    }
    await this.runner.pass(untilMs, setNow);
    setNow(untilMs);
  }

  async #deliver(told: SelfCall, fault: KitCallOptions["fault"]): Promise<void> {
    this.#requests += 1;
    const { action, payload, metadata, principal, attempt = 1, requestId = `test-delivery-${this.#requests}` } = told;
    const send = (options: KitCallOptions): Promise<unknown> =>
      this.call({
        action,
        argument: undefined,
        encoded: payload,
        options: { ...options, attempt, idempotencyKey: requestId, caller: this.#self, metadata, principal },
        told: true,
        timer: told.timer,
        waited: false,
      }).then(() => undefined, (error: unknown) => error);
    let error = await send(fault === undefined ? {} : { fault });
    if (fault === "after-commit") {
      await this.restart();
      error = await send({});
    }
    const { retry } = this.#settingsOf(action);
    if (isCallboardError(error) && !isFinalError(error, retry) && this.outbox.timers.isCurrent(told.timer)) {
      this.outbox.failed({ ...told, requestId }, error, retry, this.#environment.now());
    } else {
      this.outbox.timers.ended(told.timer);
    }
  }

  async #tick(): Promise<void> {
    const timer = this.#timers.fire(this.#environment.now());
    const last = this.#lastCallMs;
    const metadata = { [TIMER_ENTRY]: timer.name };
    await this.call({ action: timer, argument: undefined, options: { metadata }, waited: false }).catch((error: unknown) => {
      if (isCallboardError(error) && !isFinalError(error)) {
        this.outbox.timerFailed(timer, error);
      }
    });
    // Timer calls do not reset the idle timeout.
    this.#lastCallMs = last;
  }

  /** The time at which the actor is deactivated unless it receives a call. */
  get #idleAtMs(): number {
    const { kind } = this.#binding.def.settings ?? {};
    return !this.active || (kind === "named" && !this.#timers.none) ? Infinity : this.#lastCallMs + this.#idleMs;
  }

  #settingsOf({ name }: Pick<AnyAction, "name">): ActionSettings {
    return this.#binding.actions.get(name)?.settings ?? {};
  }

  #timeoutMs(action: Pick<AnyAction, "name">): number {
    // To a node, 0 means that no timeout is set.
    const ownMs = toMillis(this.#settingsOf(action).turnTimeout ?? 0);
    return ownMs || toMillis(this.#binding.def.settings?.turnTimeout ?? 0) || DEFAULT_TIMEOUT_MS;
  }

  #deactivate(): void {
    this.active = false;
    if (this.#binding.def.settings?.durability === "volatile") {
      this.image = BLANK;
      this.#outcomes.clear();
    }
  }

  async #serve({ action, argument, encoded, options, told = false, waited = true, timer, reader }: KitCall): Promise<KitReply> {
    this.#requests += 1;
    const requestId = requestIdOf(options.idempotencyKey ?? `test-request-${this.#requests}`);
    const payload = told ? encoded : (action.input.encode(argument) as Payload | undefined);
    checkCall({ target: this.#self, payload, metadata: options.metadata, requestId });
    if (waited && options.caller === undefined && this.#settingsOf(action).internal) {
      throw isInternal(this.#self.type, action.name);
    }
    this.#lastCallMs = this.#environment.now();
    await this.#activate();
    if (!this.outbox.timers.isCurrent(timer)) {
      // Skip the call: while it waited in the mailbox, an earlier turn replaced or cancelled its timer.
      return reply({ case: "cancelled" }, requestId, this.revision, {});
    }
    const previous = this.#outcomes.get(requestId);
    if (previous !== undefined && this.#environment.now() - previous.atMs < this.#outcomesMs) {
      if (previous.action !== action.name || !samePayload(previous.argument, payload)) {
        throw reused(requestId);
      }
      if (reader !== undefined && action.streaming === true && previous.outcome.case === "reply") {
        throw new CallboardError(Code.FAILED_PRECONDITION, "MESSAGES_NOT_KEPT", "This call has committed, and its messages are not stored.");
      }
      return reply(previous.outcome, requestId, previous.revision, previous.replyMetadata);
    }
    const spec = this.#spec(action, payload, requestId, options);
    const callTimeoutMs = !waited ? Infinity : options.timeout === undefined ? undefined : toMillis(options.timeout);
    const turn = { spec, image: this.image, now: this.#environment.now, callTimeoutMs, signal: options.signal };
    const lost = options.fault === "before-commit";
    if (lost) {
      await this.runner.run(turn);
    }
    const last = { ...spec, attempt: spec.attempt + (lost ? 1 : 0), windowBytes: reader ? 1 : 0 };
    const end = await this.runner.run({ ...turn, spec: last, reader });
    this.#commit(spec, action, end, told);
    if (end.workflow?.deactivate === true) {
      this.#deactivate();
    }
    const { outcome } = await this.#finalResult(end, spec);
    if (options.fault === "after-commit") {
      throw new CallboardError(
        Code.UNAVAILABLE,
        "OUTCOME_UNKNOWN",
        "The reply was lost. The action may have run; retry only with the same idempotency key.",
        { retry: "same-id", metadata: { request_id: requestId } },
      );
    }
    return reply(outcome, requestId, this.revision, end.replyMetadata);
  }

  /**
   * Returns the result for the caller. After a pipe or forward, it is the reply of the next actor's stub, if there is
   * one.
   */
  async #finalResult(end: TurnCompletion, { requestId, argument }: TurnSpec): Promise<TurnCompletion> {
    const next = end.workflow?.next;
    if (next === undefined || end.outcome.case !== "reply") {
      return end;
    }
    if (!this.stubs.has(next)) {
      return { outcome: { case: "reply", value: undefined } };
    }
    const payload = next.kind === "pipe" ? end.outcome.value : argument;
    return { outcome: await this.stubs.answer({ ...next, payload, requestId: `${requestId}/next` }) };
  }

  async #activate(): Promise<void> {
    if (this.active) {
      return;
    }
    const name = INIT_NAMES.find((candidate) => this.#binding.actions.has(candidate));
    const init = name === undefined ? undefined : this.#binding.actions.get(name)?.def;
    if (init !== undefined) {
      this.#requests += 1;
      const spec = this.#spec(init, undefined, `test-init-${this.#requests}`, {});
      const end = await this.runner.run({ spec, image: this.image, now: this.#environment.now, callTimeoutMs: Infinity });
      if (end.outcome.case === "error") {
        const cause = errorFromWire(end.outcome.value);
        throw new CallboardError(
          Code.FAILED_PRECONDITION,
          "INIT_FAILED",
          `The actor could not start: ${cause.message} The call was not run; the next one tries again.`,
          { cause, retry: "safe", metadata: { reason: cause.reason } },
        );
      }
      this.#commit(spec, init, end, false);
    }
    this.active = true;
    this.#timers.arm(this.#environment.now());
  }

  #spec(
    action: Pick<AnyAction, "name" | "readOnly">,
    argument: Payload | undefined,
    requestId: string,
    options: KitCallOptions,
  ): TurnSpec {
    const { caller } = options;
    return {
      turnId: 0n,
      actor: this.#self,
      action: action.name,
      argument,
      requestId,
      createdAtMs: this.#environment.now(),
      attempt: options.attempt ?? 1,
      timeoutMs: this.#timeoutMs(action),
      caller: caller && { system: this.#self.system, type: "", key: "", ...caller },
      metadata: principalOf(options.metadata ?? {}).metadata,
      principal: options.principal,
      epoch: this.#epoch,
      revision: this.revision + 1n,
      readOnly: action.readOnly,
      windowBytes: 0,
    };
  }

  async #outgoing(turn: Execution, request: CallRequest): Promise<void> {
    const { target, action } = request;
    try {
      checkTurnCall(request);
    } catch (error) {
      // Defer the rejection until the action has received the promise for this call.
      queueMicrotask(() => turn.calls.settle(request.index, { case: "error", value: errorToWire(error, false) }));
      return;
    }
    if (action.query) {
      return turn.calls.settle(request.index, await this.log.answer(request, this.image !== BLANK));
    }
    const argument: unknown = action.input.decode(request.payload);
    this.calls.push({ target, action: action.name, argument });
    const requestId = request.requestId || `${turn.spec.requestId}/${request.index}`;
    turn.calls.settle(request.index, await this.stubs.answer({ ...request, requestId }));
  }

  #commit(spec: TurnSpec, action: AnyAction, end: KitEnd, told: boolean): void {
    if (action.readOnly || end.outcome.case === "cancelled") {
      return;
    }
    if (end.outcome.case === "reply") {
      this.image = { state: end.state ?? this.image.state, tags: { ...(end.tags ?? this.image.tags) } };
      this.revision += 1n;
      this.outbox.commit(end, this.#environment.now(), spec.principal);
      this.log.commit(end.workflow);
      if (end.workflow?.delete === true) {
        this.image = BLANK;
        this.#deactivate();
      }
    }
    if (end.outcome.case === "error" && !this.#isOutcome(errorFromWire(end.outcome.value), action, told)) {
      return;
    }
    this.#outcomes.set(spec.requestId, {
      action: spec.action,
      argument: spec.argument,
      outcome: end.outcome,
      revision: this.revision,
      atMs: this.#environment.now(),
      replyMetadata: end.replyMetadata,
    });
  }

  /**
   * Returns true if the error is stored as the call's outcome, so that a retry receives it instead of running again.
   */
  #isOutcome(error: CallboardError, action: AnyAction, told: boolean): boolean {
    if (error.reason === "TURN_CRASHED_HOST") {
      return true;
    }
    return told ? isFinalError(error, this.#settingsOf(action).retry) : error.fromActor && error.retry === "never";
  }
}

function reply(outcome: TurnOutcome, requestId: string, revision: bigint, replyMetadata: Record<string, string>): KitReply {
  switch (outcome.case) {
    case "reply":
      return { reply: outcome.value, requestId, revision, durable: true, replyMetadata };
    case "error":
      throw errorFromWire({ ...outcome.value, replyMetadata });
    case "cancelled":
      throw new CallboardError(Code.CANCELLED, "CANCELLED", "The call was cancelled before it had a result.");
  }
}

function isInternal(type: string, action: string): CallboardError {
  const message =
    `Action ${action} of type ${type} is internal: only actors and schedules may call it. Nothing was run. ` +
    'To run it in a test, name a calling actor: { caller: { type: "Other", key: "1" } }.';
  return new CallboardError(Code.PERMISSION_DENIED, "PERMISSION_DENIED", message, { metadata: { action } });
}

function reused(requestId: string): CallboardError {
  return new CallboardError(
    Code.FAILED_PRECONDITION,
    "REQUEST_ID_REUSED",
    `Request id "${requestId}" was used for another call. Nothing was run; use a new id for a new call.`,
  );
}
