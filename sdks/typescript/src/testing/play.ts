/** Replays a recording against the current code, and reports the differences. */
import type { DescMessage } from "@bufbuild/protobuf";
import { fromBinary, toJson } from "@bufbuild/protobuf";

import type { Binding } from "../binding.js";
import { isNoValue, jsonText, messageBytes, samePayload } from "../codec.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import { exactJson } from "../json/index.js";
import type { TurnCompletion } from "../turn/execution.js";
import type { RecordedTurn } from "./recording.js";
import { readRecording } from "./recording.js";

/** The result of replaying a recording. */
export interface Played {
  /** How many turns were run. */
  readonly played: number;
  /**
   * How many turns were skipped because a value was not recorded, the turn was interrupted, or the turn belongs to
   * another actor type.
   */
  readonly skipped: number;
  /** The differences, in line order. */
  readonly differences: readonly Difference[];
  /** The number of the last line, if it was truncated and therefore skipped. */
  readonly cutLine: number | undefined;
}

/** A difference between a replayed turn and its recording. */
export interface Difference {
  /** The turn's line in the recording, starting at 1. */
  readonly line: number;
  readonly key: string;
  readonly action: string;
  /** The part that differs. If the errors differ, the reply and state are not compared. */
  readonly what: "error" | "reply" | "state";
  /** The path of the first difference, such as ".items[2].price"; empty for the whole value. */
  readonly path: string;
  /**
   * The recorded value, as JSON or as "REASON: message"; "nothing" if there was none. The text has at most 1,000
   * characters.
   */
  readonly recorded: string;
  /** The value that the replay produced, in the same format. */
  readonly played: string;
}

type Place = Pick<Difference, "path" | "recorded" | "played">;

const NOTHING = "nothing";
const SHOWN_CHARS_MAX = 1_000;

/** Replays each turn of a recording with `run`. @internal */
export async function play(file: string | URL, binding: Binding, run: (turn: RecordedTurn) => Promise<TurnCompletion>): Promise<Played> {
  const differences: Difference[] = [];
  let played = 0;
  let skipped = 0;
  let matchingTurns = 0;
  let cutLine: number | undefined;
  for await (const turn of readRecording(file, (line) => (cutLine = line))) {
    matchingTurns += turn.type === binding.def.type ? 1 : 0;
    if (!turn.playable || turn.type !== binding.def.type) {
      skipped += 1;
      continue;
    }
    played += 1;
    for (const [what, place] of compared(turn, await run(turn), binding)) {
      if (place !== undefined) {
        const { line, key, action } = turn;
        differences.push({ line, key, action, what, path: place.path, recorded: clipped(place.recorded), played: clipped(place.played) });
      }
    }
  }
  if (matchingTurns === 0) {
    // Fail, because a test that expects no differences would otherwise pass without checking anything.
    const cut = cutLine === undefined ? "" : `; line ${cutLine} is truncated`;
    throw new Error(`${String(file)} has no turn of "${binding.def.type}"${cut}.`);
  }
  return { played, skipped, differences, cutLine };
}

function compared(turn: RecordedTurn, end: TurnCompletion, binding: Binding): [Difference["what"], Place | undefined][] {
  const { outcome } = end;
  const error = outcome.case === "reply" ? undefined : outcome.case === "error" ? outcome.value : { reason: "CANCELLED", message: "" };
  if (outcome.case !== "reply" || turn.error !== undefined) {
    const text = (one: RecordedTurn["error"]): string => (one === undefined ? NOTHING : `${one.reason}: ${one.message}`);
    return error?.reason === turn.error?.reason ? [] : [["error", { path: "", recorded: text(turn.error), played: text(error) }]];
  }
  const state = end.workflow?.delete === true ? undefined : (end.state ?? turn.stateBefore);
  return [
    ["reply", placeOf(turn.reply, outcome.value, binding.actions.get(turn.action)?.def.output.schema)],
    ["state", placeOf(turn.stateAfter, state, binding.def.state)],
  ];
}

/**
 * Returns the first difference between two payloads. Compares decoded values, because the order of fields and map
 * entries is arbitrary.
 */
function placeOf(recorded: Payload | undefined, played: Payload | undefined, schema: DescMessage | undefined): Place | undefined {
  return samePayload(recorded, played) ? undefined : firstDifference(valueOf(recorded, schema), valueOf(played, schema), "");
}

function valueOf(from: Payload | undefined, schema: DescMessage | undefined): unknown {
  if (isNoValue(from)) {
    return undefined;
  }
  try {
    return schema === undefined ? exactJson.parse(jsonText(from)) : toJson(schema, fromBinary(schema, messageBytes(schema, from)));
  } catch {
    return `${from.typeUrl || from.contentType} ${Buffer.from(from.data).toString("base64")}`;
  }
}

function firstDifference(recorded: unknown, played: unknown, path: string): Place | undefined {
  if (!isContainer(recorded) || !isContainer(played) || Array.isArray(recorded) !== Array.isArray(played)) {
    const [was = NOTHING, is = NOTHING] = [exactJson.stringify(recorded), exactJson.stringify(played)];
    return was === is ? undefined : { path, recorded: was, played: is };
  }
  const member = (of: Record<string, unknown>, name: string): unknown => (Object.hasOwn(of, name) ? of[name] : undefined);
  for (const name of new Set([...Object.keys(recorded), ...Object.keys(played)])) {
    const place = firstDifference(member(recorded, name), member(played, name), path + (Array.isArray(played) ? `[${name}]` : `.${name}`));
    if (place !== undefined) {
      return place;
    }
  }
  return undefined;
}

function isContainer(value: unknown): value is Record<string, unknown> {
  return Array.isArray(value) || (typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype);
}

function clipped(text: string): string {
  return text.length > SHOWN_CHARS_MAX ? `${text.slice(0, SHOWN_CHARS_MAX - 3)}...` : text;
}
