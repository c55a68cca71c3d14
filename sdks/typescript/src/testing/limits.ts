/**
 * The limits that a node checks for types, calls and results (docs/reference/limits.md).
 */
import { definitionOf } from "../binding.js";
import type { ActorDef } from "../definition.js";
import { CallboardError, Code, errorToWire, messageOf } from "../errors.js";
import type { Limits } from "../gen/callboard/host/v1/host_pb.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import * as frames from "../host/frames.js";
import type { ActorAddress } from "../invoker.js";
import type { CallRequest } from "../turn/calls.js";
import { FIRST_READ_INDEX } from "../turn/calls.js";
import type { TurnCompletion } from "../turn/execution.js";
import type { TurnWorkflow } from "../turn/outputs.js";
import { TIMER_ENTRY } from "../turn/timers.js";
import type { KitNamedTimers } from "./named-timers.js";

/** The size limits that a node announces to its hosts. */
export const SIZES = { payloadBytesMax: 1 << 20, stateBytesMax: 2 << 20, messageBytesMax: 4 << 20 } as Limits;

const NAME_BYTES_MAX = 128;
const KEY_BYTES_MAX = 512;
const REQUEST_ID_BYTES_MAX = 128;
const METADATA_BYTES_MAX = 8 * 1024;
const METADATA_ENTRIES_MAX = 64;
const TAGS_BYTES_MAX = 4 * 1024;
const TURN_CALLS_MAX = 1_024;
const TURN_OUTPUTS_MAX = 1_024;
const DAY_MS = 86_400_000;
const DELAY_MAX_MS = 100 * 366 * DAY_MS;
/** The latest allowed due time, in Unix milliseconds: the end of the year 9999. */
const DUE_MAX_MS = 253_402_300_799_999;

type Texts = Readonly<Record<string, string>>;

/** The parts of a call that a node validates. */
export interface CheckedCall {
  readonly target: ActorAddress;
  readonly payload?: Payload | undefined;
  readonly metadata?: Texts | undefined;
  readonly requestId?: string;
}

/** @throws TypeError for an actor type that a node would not register. */
export function checkType(def: ActorDef): void {
  const sent = definitionOf(def);
  const bounds: (readonly [string, number | bigint, number])[] = [
    ["the number of actions", sent.actions.length, 256],
    ["the number of timers", sent.timers.length, 16],
    ["the number of channels", sent.subscriptions.length, 64],
    ["shards", sent.shards, 4_096],
    ["mailboxLimit", sent.mailboxLimit, 100_000],
    ["the maximum of the pool", sent.poolMax, 4_096],
    ["the minimum of the pool", sent.poolMin, sent.poolMax || 16],
    ["the number of revisions", sent.historyRevisions, 100_000],
    ["outcomes in milliseconds", sent.outcomesMs, 7 * DAY_MS],
    ...sent.actions.flatMap(({ name, retry }) => [
      [`the number of attempts of ${name}`, retry?.attemptsMax ?? 0, 1_000] as const,
      [`a pause of ${name} in milliseconds`, Math.max(Number(retry?.pauseMs ?? 0), Number(retry?.pauseMaxMs ?? 0)), DAY_MS] as const,
      [`the number of retry reasons of ${name}`, retry?.reasons.length ?? 0, 32] as const,
    ]),
  ];
  try {
    checkName("type", sent.name);
    sent.actions.forEach(({ name }) => checkAction(name));
    sent.subscriptions.forEach(({ channel }) => checkLabel("channel", channel));
    ensure(sent.timers.every(({ intervalMs }) => intervalMs >= 10), "the interval of a timer must be at least 10 ms");
    bounds.forEach(([what, value, limit]) => ensure(value <= limit, `${what} is ${value}, the limit is ${limit}`));
  } catch (error) {
    throw new TypeError(`A node would refuse actor type "${sent.name}": ${messageOf(error)}.`);
  }
}

/** @throws CallboardError if a node would reject the call. */
export function checkCall({ target, payload, metadata = {}, requestId = "" }: CheckedCall): void {
  checkName("system", target.system || "default");
  checkName("type", target.type);
  ensure(fits(target.key, KEY_BYTES_MAX), `an actor key must have 1 to ${KEY_BYTES_MAX} bytes and no NUL`, "INVALID_ACTOR_KEY");
  ensure(fits(requestId, REQUEST_ID_BYTES_MAX), `a request id must have 1 to ${REQUEST_ID_BYTES_MAX} bytes and no NUL`);
  const bytes = payload?.data.length ?? 0;
  if (bytes > SIZES.payloadBytesMax) {
    throw frames.overLimit("PAYLOAD_TOO_LARGE", "argument", bytes, SIZES.payloadBytesMax);
  }
  checkMetadata(metadata);
}

/** @throws CallboardError if a node would reject this call from inside a turn. */
export function checkTurnCall(call: CallRequest): void {
  ensure(call.index % FIRST_READ_INDEX < TURN_CALLS_MAX, `a turn can make at most ${TURN_CALLS_MAX} calls; split the work`);
  if (!call.action.query) {
    checkAction(call.action.name);
  }
  checkCall(call);
}

/** Returns a turn's result, or the error with which a host or node would discard it. */
export function checkedEnd(end: TurnCompletion, replyMetadata: Texts, timers: KitNamedTimers): TurnCompletion {
  try {
    const { sent } = frames.resultWithin(0n, end, replyMetadata, SIZES, SIZES.messageBytesMax);
    checkMetadata(replyMetadata);
    const bytes = storedSize(sent.tags ?? {});
    if (bytes > TAGS_BYTES_MAX) {
      const message = `The tags have ${bytes} bytes, the limit is ${TAGS_BYTES_MAX}. Use fewer tags.`;
      throw new CallboardError(Code.FAILED_PRECONDITION, "STATE_TOO_LARGE", message);
    }
    if (sent.workflow !== undefined) {
      checkSideEffects(sent.workflow);
      timers.check(sent.workflow.timers);
    }
    return sent;
  } catch (error) {
    return { outcome: { case: "error", value: errorToWire(error, false) } };
  }
}

function checkSideEffects({ effects: told, broadcasts, timers, next }: TurnWorkflow): void {
  const timed = timers.flatMap(({ name, call }) => (call ? [{ ...call, metadata: { ...call.metadata, [TIMER_ENTRY]: name } }] : []));
  const effects = [...told, ...timed];
  try {
    const outputs = told.length + broadcasts.length + timers.length;
    ensure(outputs <= TURN_OUTPUTS_MAX, `a turn can have at most ${TURN_OUTPUTS_MAX} tells, broadcasts and timer changes in total`);
    for (const { delayMs, dueAtMs } of effects) {
      ensure(delayMs <= DELAY_MAX_MS && dueAtMs >= 0 && dueAtMs <= DUE_MAX_MS, "a delay must be at most 100 years, and a due time between 1970 and 9999");
    }
    for (const call of next === undefined ? effects : [...effects, next]) {
      checkAction(call.action.name);
      checkCall(call);
    }
    for (const { channel, metadata } of broadcasts) {
      checkLabel("channel", channel);
      checkMetadata(metadata);
    }
  } catch (error) {
    const message = `A side effect of the turn is invalid (${messageOf(error)}). The turn was discarded.`;
    throw new CallboardError(Code.INTERNAL, "INVALID_HOST_ANSWER", message);
  }
}

function checkName(what: string, name: string): void {
  const rule = `a ${what} name needs 1 to ${NAME_BYTES_MAX} ASCII letters, digits, ".", "_" or "-"; got ${JSON.stringify(name)}`;
  ensure(/^[\w.-]+$/.test(name) && name.length <= NAME_BYTES_MAX, rule, "INVALID_ACTOR_KEY");
}

function checkAction(name: string): void {
  checkLabel("action", name);
  ensure(!name.startsWith("$"), `action names that begin with $ are reserved: ${name}`);
}

function checkLabel(what: string, name: string): void {
  const rule = `${what} names must have 1 to ${NAME_BYTES_MAX} bytes and no control characters; got ${JSON.stringify(name)}`;
  ensure(/^\P{Cc}+$/u.test(name) && fits(name, NAME_BYTES_MAX), rule);
}

function checkMetadata(metadata: Texts): void {
  const entries = Object.entries(metadata);
  const bytes = Buffer.byteLength(entries.flat().join(""));
  ensure(
    entries.length <= METADATA_ENTRIES_MAX && bytes <= METADATA_BYTES_MAX,
    `the metadata has ${entries.length} entries and ${bytes} bytes, the limits are ${METADATA_ENTRIES_MAX} and ${METADATA_BYTES_MAX}`,
    "METADATA_TOO_LARGE",
  );
}

/** Returns the size of the tags as a node stores them, with varints for the count and for each length. */
function storedSize(tags: Texts): number {
  const varint = (number: number): number => (number < 128 ? 1 : 2);
  const lengths = Object.entries(tags).flat().map((text) => Buffer.byteLength(text));
  return lengths.reduce((sum, length) => sum + varint(length) + length, varint(lengths.length / 2));
}

function fits(text: string, bytesMax: number): boolean {
  return Buffer.byteLength(text) <= bytesMax && !text.includes("\0");
}

function ensure(holds: boolean, rule: string, reason = "INVALID_ARGUMENT"): void {
  if (!holds) {
    throw new CallboardError(Code.INVALID_ARGUMENT, reason, rule);
  }
}
