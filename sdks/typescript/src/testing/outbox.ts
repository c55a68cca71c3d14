/**
 * Records the side effects of the tested actor's committed turns, and queues its calls to itself until they are due.
 */
import type { AnyAction, RetrySettings } from "../definition.js";
import type { CallboardError } from "../errors.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { ActorAddress } from "../invoker.js";
import type { TurnCompletion } from "../turn/execution.js";
import type { EffectOut, NextOut, TurnWorkflow } from "../turn/outputs.js";
import { TIMER_ENTRY } from "../turn/timers.js";
import type { PendingTimer } from "./named-timers.js";
import { KitNamedTimers } from "./named-timers.js";
import { isStartFailure, pauseAfter } from "./retries.js";

/** A call that the actor made inside a turn. */
export interface CallMade {
  /** The actor that was called. */
  readonly target: ActorAddress;
  /** The action's wire name. */
  readonly action: string;
  /** The argument, decoded as the target would receive it. */
  readonly argument: unknown;
}

/** A one-way call that a committed turn made with `ctx.tell`. Options that were not set are absent. */
export interface Effect extends CallMade {
  /** The delay after the commit, in milliseconds. */
  readonly delayMs?: number;
  /** When the call is due. */
  readonly at?: Date;
  /** The call's metadata. */
  readonly metadata?: Readonly<Record<string, string>>;
}

/** A message that a committed turn broadcast. */
export interface BroadcastMade {
  /** The channel's name. */
  readonly channel: string;
  /** The message, decoded as subscribers would receive it. */
  readonly message: unknown;
  /** The message's metadata, if it has any. */
  readonly metadata?: Readonly<Record<string, string>>;
}

/** The pipe or forward with which a committed turn passed its call on. */
export interface NextMade {
  readonly kind: NextOut["kind"];
  /** The actor that replies to the caller. */
  readonly target: ActorAddress;
  /** The action's wire name. */
  readonly action: string;
  /** The argument for the other actor. Set only for a pipe. */
  readonly argument?: unknown;
}

/** A call from the actor to itself that used up its attempts, or a timer whose action failed. */
export interface DeadLetterMade extends CallMade {
  /** The error of the last attempt. */
  readonly error: CallboardError;
  /** The number of attempts. */
  readonly attempts: number;
}

/** A queued one-way call from the actor to itself. */
export interface SelfCall {
  /** When the call first became due, which decides its position in the queue. */
  readonly dueMs: number;
  /** When the call's next attempt is due, after a failure. */
  readonly retryAtMs?: number;
  /** The attempt number that the action sees next; 1 if unset. */
  readonly attempt?: number;
  /** The call's request id, which is assigned at the first attempt. */
  readonly requestId?: string;
  /** The number of times that the call's action has failed. */
  readonly failures: number;
  readonly action: AnyAction;
  readonly payload: Payload | undefined;
  readonly metadata: Readonly<Record<string, string>>;
  /** The principal of the external call that caused this one. */
  readonly principal: string | undefined;
  /** The named timer that makes this call. */
  readonly timer?: PendingTimer;
}

/** The outputs of one actor's turns. */
export class KitOutbox {
  readonly effects: Effect[] = [];
  readonly broadcasts: BroadcastMade[] = [];
  readonly deadLetters: DeadLetterMade[] = [];
  readonly timers = new KitNamedTimers();
  /** The pipe or forward of the latest committed turn. */
  next: NextMade | undefined;
  readonly #self: ActorAddress;
  /** Tells and timers share one queue, as on a node. While the first call waits for a retry, the others wait too. */
  #own: SelfCall[] = [];
  /** The dead letter of each interval timer. Repeated failures update the same entry. */
  readonly #ofTimers = new Map<string, DeadLetterMade>();

  constructor(self: ActorAddress) {
    this.#self = self;
  }

  /** Records the side effects of a turn that was committed at `nowMs`. */
  commit(end: TurnCompletion, nowMs: number, principal: string | undefined): void {
    const { workflow, outcome } = end;
    this.next = workflow?.next && this.#nextOf(workflow.next, outcome.case === "reply" ? outcome.value : undefined);
    if (workflow !== undefined) {
      this.#take(workflow, nowMs, principal);
      this.#changeTimers(workflow, nowMs, principal);
    }
  }

  /** The due time of the first queued call. */
  get dueMs(): number | undefined {
    const head = this.#own[0];
    return head?.retryAtMs ?? head?.dueMs;
  }

  /** Removes and returns the first queued call. */
  shift(): SelfCall | undefined {
    return this.#own.shift();
  }

  /** Requeues a failed call for its next attempt, or records it as a dead letter. */
  failed(told: SelfCall, error: CallboardError, policy: RetrySettings | undefined, nowMs: number): void {
    const failures = told.failures + 1;
    const pauseMs = pauseAfter(failures, error, policy);
    if (pauseMs === undefined) {
      const { action, payload } = told;
      const argument: unknown = action.input.decode(payload);
      this.deadLetters.push({ target: this.#self, action: action.name, argument, error, attempts: failures });
      this.timers.ended(told.timer);
    } else {
      const attempt = (told.attempt ?? 1) + (isStartFailure(error) ? 0 : 1);
      this.#own.unshift({ ...told, failures, attempt, retryAtMs: nowMs + pauseMs });
    }
  }

  /** Records the failure of an interval timer's action, which has no caller to report it to. */
  timerFailed({ name }: AnyAction, error: CallboardError): void {
    const place = this.deadLetters.indexOf(this.#ofTimers.get(name) as DeadLetterMade);
    const attempts = (this.deadLetters[place]?.attempts ?? 0) + 1;
    const deadLetter = { target: this.#self, action: name, argument: undefined, error, attempts };
    this.#ofTimers.set(name, deadLetter);
    this.deadLetters.splice(place < 0 ? this.deadLetters.length : place, 1, deadLetter);
  }

  #enqueue(told: SelfCall, nowMs: number): void {
    // A time in the past counts as now, so that the call cannot overtake earlier ones.
    this.#own.push({ ...told, dueMs: Math.max(told.dueMs, nowMs) });
    // The sort is stable, so calls with the same due time keep their order.
    this.#own.sort((a, b) => a.dueMs - b.dueMs);
  }

  #take({ effects, broadcasts }: TurnWorkflow, nowMs: number, principal: string | undefined): void {
    for (const { target, action, payload, delayMs, dueAtMs, metadata } of effects) {
      const address = this.#address(target);
      this.effects.push({
        target: address,
        action: action.name,
        argument: action.input.decode(payload) as unknown,
        ...(delayMs === 0 ? {} : { delayMs }),
        ...(dueAtMs === 0 ? {} : { at: new Date(dueAtMs) }),
        ...withEntries(metadata),
      });
      if (address.system === this.#self.system && address.type === this.#self.type && address.key === this.#self.key) {
        this.#enqueue({ dueMs: dueOf({ delayMs, dueAtMs }, nowMs), failures: 0, action, payload, metadata, principal }, nowMs);
      }
    }
    for (const { channel, codec, payload, metadata } of broadcasts) {
      this.broadcasts.push({ channel, message: codec.decode(payload), ...withEntries(metadata) });
    }
  }

  #changeTimers(workflow: TurnWorkflow, nowMs: number, principal: string | undefined): void {
    for (const { name, call } of workflow.timers) {
      if (call === undefined) {
        this.timers.cancel(name);
        continue;
      }
      const { action, payload } = call;
      const dueMs = dueOf(call, nowMs);
      const timer = { name, action: action.name, argument: action.input.decode(payload) as unknown, at: new Date(dueMs) };
      this.timers.set(timer);
      this.#enqueue({ dueMs, failures: 0, action, payload, metadata: { ...call.metadata, [TIMER_ENTRY]: name }, principal, timer }, nowMs);
    }
    if (workflow.delete) {
      this.timers.cancelAll();
    }
    this.#own = this.#own.filter(({ timer }) => this.timers.isCurrent(timer));
  }

  #nextOf({ kind, target, action }: NextOut, payload: Payload | undefined): NextMade {
    const next = { kind, target: this.#address(target), action: action.name };
    return kind === "forward" ? next : { ...next, argument: action.input.decode(payload) as unknown };
  }

  #address(target: ActorAddress): ActorAddress {
    return { ...target, system: target.system || this.#self.system, key: target.key || target.type };
  }
}

function dueOf({ delayMs, dueAtMs }: Pick<EffectOut, "delayMs" | "dueAtMs">, nowMs: number): number {
  return dueAtMs === 0 ? nowMs + delayMs : dueAtMs;
}

function withEntries(metadata: Readonly<Record<string, string>>): { metadata?: Readonly<Record<string, string>> } {
  return Object.keys(metadata).length === 0 ? {} : { metadata };
}
