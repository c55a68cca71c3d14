/**
 * The side effects of a turn: tells, broadcasts, timer changes, log entries and lifecycle requests. They are committed
 * with the turn's state, and none of them happens if the turn does not commit.
 */
import { checkedAddress } from "../address.js";
import type { Codec } from "../codec.js";
import type { AnyAction } from "../definition.js";
import type { Call, NextCall } from "../describe.js";
import type { Duration } from "../duration.js";
import { toMillis } from "../duration.js";
import { CallboardError, Code } from "../errors.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { ActorAddress } from "../invoker.js";
import type { AnyChannel } from "../message-channel.js";
import type { EntryOut } from "../queries/log.js";
import { toStringValues } from "../string-values.js";

/** Options of a tell or a named timer. Without `delay` or `at`, the call is made as soon as the turn commits. */
export type TellOptions = {
  /** Metadata that is sent with the call. The limit is 64 entries and 8 KiB in total. */
  readonly metadata?: Readonly<Record<string, string>>;
} & (
  | {
      /** How long to delay the call after the commit. */
      readonly delay?: Duration;
      readonly at?: never;
    }
  | {
      readonly delay?: never;
      /** The time at which to make the call. */
      readonly at: Date;
    }
);

/** Settings of a broadcast. */
export interface BroadcastOptions {
  /** Metadata that is sent with the message. The limit is 64 entries and 8 KiB in total. */
  readonly metadata?: Readonly<Record<string, string>>;
}

/** A call that is made once the turn has committed. */
export interface EffectOut {
  readonly target: ActorAddress;
  readonly action: AnyAction;
  readonly payload: Payload | undefined;
  /** The delay after the commit in milliseconds; 0 if unset. */
  readonly delayMs: number;
  /** The due time in Unix milliseconds; 0 if unset. */
  readonly dueAtMs: number;
  readonly metadata: Readonly<Record<string, string>>;
}

/** Sets, replaces or cancels a named timer. */
export interface TimerOut {
  readonly name: string;
  /** The call that the timer makes, or undefined to cancel the timer. */
  readonly call: EffectOut | undefined;
}

/** A message to a channel. */
export interface BroadcastOut {
  readonly channel: string;
  readonly codec: Codec<unknown>;
  readonly payload: Payload | undefined;
  readonly metadata: Readonly<Record<string, string>>;
}

/** The target of a pipe or forward, which replies to the caller. */
export interface NextOut {
  readonly kind: NextCall["kind"];
  readonly target: ActorAddress;
  readonly action: AnyAction;
}

/** All side effects of a turn. */
export interface TurnWorkflow {
  readonly effects: readonly EffectOut[];
  readonly broadcasts: readonly BroadcastOut[];
  readonly timers: readonly TimerOut[];
  readonly log: readonly EntryOut[];
  readonly next: NextOut | undefined;
  readonly checkpoint: boolean;
  readonly deactivate: boolean;
  readonly delete: boolean;
}

const TRACE_KEYS = ["traceparent", "tracestate"] as const;
/** The limits for the log entries that one turn appends. */
const LOG_TURN_ENTRIES_MAX = 1_024;
const LOG_TURN_BYTES_MAX = 1_024 * 1_024;
const LOG_ENTRY_BYTES_MAX = 256 * 1_024;

/** Collects the side effects of a turn. */
export class TurnOutputs {
  readonly #effects: EffectOut[] = [];
  readonly #broadcasts: BroadcastOut[] = [];
  readonly #timers: TimerOut[] = [];
  readonly #log: EntryOut[] = [];
  #logBytes = 0;
  readonly #trace: () => Readonly<Record<string, string>>;
  /** Whether to save a snapshot actor with this turn. */
  checkpoint = false;
  /** Whether to deactivate the actor after this turn. */
  deactivate = false;
  /** Whether to delete the actor with this turn. */
  delete = false;

  /** @param trace Returns the current trace context. */
  constructor(trace: () => Readonly<Record<string, string>>) {
    this.#trace = trace;
  }

  /** Adds a tell. Its argument is encoded immediately, so later changes to the argument have no effect. */
  tell(call: Call, options: TellOptions): void {
    this.#effects.push(this.#effectOf(call, options));
  }

  /** Sets or replaces a named timer. */
  setTimer(name: string, call: Call, options: TellOptions): void {
    this.#timers.push({ name, call: this.#effectOf(call, options) });
  }

  /** Cancels a named timer. */
  cancelTimer(name: string): void {
    this.#timers.push({ name, call: undefined });
  }

  #effectOf(call: Call, options: TellOptions): EffectOut {
    const { delay, at } = options as { delay?: Duration; at?: Date };
    if (delay !== undefined && at !== undefined) {
      throw new CallboardError(
        Code.INVALID_ARGUMENT,
        "INVALID_ARGUMENT",
        "A tell or timer cannot have both delay and at. Remove one of them.",
      );
    }
    return {
      target: checkedAddress(call.target),
      action: call.action,
      payload: call.action.input.encode(call.argument) as Payload | undefined,
      delayMs: delay === undefined ? 0 : delayMillis(delay),
      dueAtMs: at === undefined ? 0 : unixMillis(at),
      metadata: withTrace(options.metadata, this.#trace()),
    };
  }

  /** Adds an entry to the actor's log. */
  appendLog(entry: EntryOut): void {
    const bytes = entry.payload.data.length;
    checkLogLimit("bytes in one log entry", bytes, LOG_ENTRY_BYTES_MAX);
    checkLogLimit("bytes of log entries", this.#logBytes + bytes, LOG_TURN_BYTES_MAX);
    checkLogLimit("log entries", this.#log.length + 1, LOG_TURN_ENTRIES_MAX);
    this.#logBytes += bytes;
    this.#log.push(entry);
  }

  /** Adds a broadcast. */
  broadcast(channel: AnyChannel, message: unknown, options: BroadcastOptions): void {
    this.#broadcasts.push({
      channel: channel.name,
      codec: channel.message as Codec<unknown>,
      payload: channel.message.encode(message),
      metadata: withTrace(options.metadata, this.#trace()),
    });
  }

  /** Returns all side effects, or undefined if there are none. */
  workflow(next: NextOut | undefined): TurnWorkflow | undefined {
    const { checkpoint, deactivate, delete: gone } = this;
    const effects = this.#effects;
    const broadcasts = this.#broadcasts;
    const timers = this.#timers;
    const log = this.#log;
    const isEmpty = effects.length + broadcasts.length + timers.length + log.length === 0 && !checkpoint && !deactivate && !gone;
    return isEmpty && next === undefined
      ? undefined
      : { effects, broadcasts, timers, log, next, checkpoint, deactivate, delete: gone };
  }
}

function checkLogLimit(what: string, size: number, limit: number): void {
  if (size > limit) {
    const message = `The turn appends ${size} ${what}, but the limit is ${limit}. Split the data over several entries or turns.`;
    const metadata = { limit: String(limit), size: String(size) };
    throw new CallboardError(Code.INVALID_ARGUMENT, "PAYLOAD_TOO_LARGE", message, { metadata });
  }
}

/** The node checks its own limit, but a larger number could not even be sent to it. */
function delayMillis(delay: Duration): number {
  const millis = toMillis(delay);
  if (!Number.isSafeInteger(millis)) {
    throw new RangeError(`The delay ${delay} is too long. For "never", make no call.`);
  }
  return millis;
}

/** A date as Unix milliseconds. @internal */
export function unixMillis(date: Date): number {
  const millis = date.getTime();
  if (!Number.isFinite(millis)) {
    throw new RangeError("The Date is invalid.");
  }
  return millis;
}

/** Adds the turn's trace context, so that one trace follows a call from actor to actor. @internal */
export function withTrace(
  own: Readonly<Record<string, string>> | undefined,
  turn: Readonly<Record<string, string>>,
): Record<string, string> {
  const metadata = own === undefined ? {} : toStringValues(own, "metadata");
  for (const key of TRACE_KEYS) {
    const value = turn[key];
    if (value !== undefined && metadata[key] === undefined) {
      metadata[key] = value;
    }
  }
  return metadata;
}
