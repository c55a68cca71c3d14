/** Reads the output of `callboard trace --record`: JSON Lines, with one turn per line. */
import { createReadStream } from "node:fs";

import { payload } from "../codec.js";
import { messageOf } from "../errors.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";

/** A turn of a recording. */
export interface RecordedTurn {
  /** The turn's line number, starting at 1. */
  readonly line: number;
  readonly type: string;
  readonly key: string;
  readonly action: string;
  readonly requestId: string;
  readonly arrivedAtMs: number;
  readonly attempt: number;
  readonly caller: { readonly type: string; readonly key: string } | undefined;
  readonly error: { readonly reason: string; readonly message: string } | undefined;
  /** False if a value was too large to be recorded, or the turn was interrupted. */
  readonly playable: boolean;
  readonly argument: Payload | undefined;
  readonly reply: Payload | undefined;
  readonly stateBefore: Payload | undefined;
  readonly stateAfter: Payload | undefined;
}

type JsonObject = Readonly<Record<string, unknown>>;

const API_VERSION = "callboard.io/cli/v1";
/** Error reasons that mean that the turn was interrupted, not that its action failed. */
const INTERRUPTED_REASONS = new Set<unknown>(["HOST_LOST", "TURN_TIMED_OUT", "CANCELLED"]);
const BASE64 = /^[A-Za-z\d+/]*={0,2}$/;
/**
 * The maximum length of a line. It is well above the combined size of a turn's argument, reply, and states before and
 * after.
 */
const LINE_CHARS_MAX = 16 * 1024 * 1024;

/**
 * Yields the turns of a recording. Calls `onCut` if the last line is truncated, for example because the recorder was
 * killed.
 *
 * @throws Error with the line number if any other line is not a valid turn.
 */
export async function* readRecording(file: string | URL, onCut: (line: number) => void): AsyncGenerator<RecordedTurn, void, undefined> {
  const refusal = (line: number, why: string): Error =>
    new Error(`Line ${line} of ${String(file)} is not a turn from "callboard trace --record": ${why}.`);
  let line = 0;
  let broken: number | undefined;
  for await (const whole of linesOf(file)) {
    line += 1;
    // A byte order mark is trimmed too.
    const text = whole.trim();
    if (text === "") {
      continue;
    }
    if (broken !== undefined) {
      throw refusal(broken, "it is not JSON");
    }
    let turn: RecordedTurn;
    try {
      turn = turnOf(JSON.parse(text), line);
    } catch (error) {
      if (!(error instanceof SyntaxError && text.startsWith("{"))) {
        throw refusal(line, error instanceof SyntaxError ? "it is not JSON" : messageOf(error));
      }
      broken = line;
      continue;
    }
    yield turn;
  }
  if (broken !== undefined) {
    onCut(broken);
  }
}

/**
 * Yields the lines of a file. `readline` is not used, because it also splits at characters that JSON strings may
 * contain.
 */
async function* linesOf(file: string | URL): AsyncGenerator<string, void, undefined> {
  let rest = "";
  for await (const chunk of createReadStream(file, "utf8") as AsyncIterable<string>) {
    const lines = chunk.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() as string;
    yield* lines;
    if (rest.length > LINE_CHARS_MAX) {
      throw new Error(`${String(file)} is not a recording: it has a line of more than ${LINE_CHARS_MAX} characters.`);
    }
  }
  yield rest;
}

function turnOf(json: unknown, line: number): RecordedTurn {
  const turn = objectOf(json, "it");
  if (turn["apiVersion"] !== API_VERSION || turn["kind"] !== "Turn") {
    throw new TypeError(`it is not a "Turn" of "${API_VERSION}"`);
  }
  let cut = false;
  const value = (name: string): Payload | undefined => {
    if (isAbsent(turn[name])) {
      return undefined;
    }
    const fields = objectOf(turn[name], name);
    cut ||= isAbsent(fields["data"]);
    const data = textOf(fields, "data", "");
    if (!BASE64.test(data)) {
      throw new TypeError(`the data of ${name} is not base64`);
    }
    return payload(textOf(fields, "contentType", ""), textOf(fields, "typeUrl", ""), Buffer.from(data, "base64"));
  };
  const values = { argument: value("argument"), reply: value("reply"), stateBefore: value("stateBefore"), stateAfter: value("stateAfter") };
  const error = isAbsent(turn["error"]) ? undefined : objectOf(turn["error"], "error");
  const [callerType = "", ...callerKey] = textOf(turn, "caller", "").split("/");
  return {
    line,
    type: textOf(turn, "type"),
    key: textOf(turn, "key"),
    action: textOf(turn, "action"),
    requestId: textOf(turn, "requestId", ""),
    arrivedAtMs: Number(turn["arrivedAtMs"]) || 0,
    attempt: Number(turn["attempt"]) || 1,
    caller: callerType === "" ? undefined : { type: callerType, key: callerKey.join("/") },
    error: error && { reason: textOf(error, "reason"), message: textOf(error, "message", "") },
    playable: !cut && !INTERRUPTED_REASONS.has(error?.["reason"]),
    ...values,
  };
}

function isAbsent(value: unknown): boolean {
  return value === undefined || value === null;
}

function objectOf(value: unknown, name: string): JsonObject {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw new TypeError(`${name} is not an object`);
  }
  return value as JsonObject;
}

function textOf(members: JsonObject, name: string, absent?: string): string {
  const value = members[name] ?? absent;
  if (typeof value !== "string") {
    throw new TypeError(`${name} is not a string`);
  }
  return value;
}
