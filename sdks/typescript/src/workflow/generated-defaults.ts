/** Finds the defaults of a schema that a replay would generate again, such as a random id, and the fields that it drops or changes. */
import type { Codec } from "../codec.js";
import { decodeLoosely } from "../codec.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import { isPlain } from "../json/plain.js";
import { firstChange } from "../schema.js";
import { runOutside } from "../turn/unawaited-errors.js";

/** A time that is closer to now than this counts as the current time. */
const NOW_MS = 2_000;
/** Limits the notices about one value. */
const DROPPED_MAX = 32;

/** Returns the path of such a field in `value`, which the codec has decoded from the payload. */
export function findGenerated(codec: Codec<unknown, any>, payload: Payload | undefined, value: unknown): string | undefined {
  const defaults = [...defaultsOf(decodeLoosely(payload), value, "")];
  if (defaults.length === 0) {
    return undefined;
  }
  // Two readings of a clock can be equal.
  return defaults.find(([, given]) => isNow(given))?.[0] ?? firstChange(value, codec.decode(payload));
}

/** Returns the path of a field that changes each time that the value is sent and received. */
export function findTransformed(codec: Codec<unknown, any>, payload: Payload | undefined): string | undefined {
  try {
    const value = codec.decode(payload);
    return firstChange(value, codec.decode(codec.encode(value)));
  } catch {
    // The schema rejects its own output, so the function cannot have passed that on.
    return undefined;
  }
}

/** Returns the names of the payload's fields whose values `value` lacks. */
export function findDropped(payload: Payload | undefined, value: unknown): string[] {
  return [...new Set(droppedOf(decodeLoosely(payload), value))].slice(0, DROPPED_MAX);
}

function* droppedOf(json: unknown, value: unknown): Generator<string> {
  if ((Array.isArray(json) && Array.isArray(value)) || (isPlain(json) && isPlain(value))) {
    const parts = value as Record<string, unknown>;
    for (const [key, part] of Object.entries(json as object)) {
      if (key in parts) {
        yield* droppedOf(part, parts[key]);
      } else if (part !== null && !Array.isArray(value) && !Object.values(parts).includes(part)) {
        // A transform that reads the old name puts the value into another field.
        yield key;
      }
    }
  }
}

/** Yields the values that the JSON lacks, with their paths. */
function* defaultsOf(json: unknown, value: unknown, path: string): Generator<[string, unknown]> {
  if (Array.isArray(value) || isPlain(value)) {
    for (const [key, part] of Object.entries(value)) {
      yield* defaultsOf((json as Record<string, unknown> | undefined)?.[key], part, Array.isArray(value) ? `${path}[${key}]` : `${path}.${key}`);
    }
  } else if (json == null && value != null) {
    yield [path, value];
  }
}

function isNow(value: unknown): boolean {
  const now = runOutside(() => new Date());
  const times = typeof value === "number" ? [value, value * 1_000] : [value instanceof Date ? value.getTime() : typeof value === "string" ? Date.parse(value) : NaN];
  return value === now.toISOString().slice(0, "YYYY-MM-DD".length) || times.some((time) => Math.abs(time - now.getTime()) < NOW_MS);
}
