/**
 * Implements part of `callboard types check`: for a state that parses, finds data that this code would misread or
 * ignore. Ordinary turns do not reject unknown fields but preserve them, because a newer host may have added them.
 */
import type { Binding } from "./binding.js";
import { isNoValue, jsonText } from "./codec.js";
import { isJsonObject } from "./json/match-elements.js";
import { readJson } from "./json/read.js";
import { ProtoCompatibility } from "./proto-compatibility.js";
import type { ReadState } from "./state.js";
import { requireCompatible } from "./state.js";

/**
 * Checks a state after its migration.
 *
 * @throws Error that names the fields that this code does not read.
 */
export function checkState(read: ReadState, binding: Binding): void {
  const schema = binding.def.state;
  let names: readonly string[];
  if (schema === undefined) {
    names = unreadInJson(read, binding);
  } else {
    requireCompatible(schema, read.form as Uint8Array, "it was written with another schema");
    names = new ProtoCompatibility(schema, read.form as Uint8Array).unknown;
  }
  if (names.length > 0) {
    throw new Error(
      `it has fields that this code does not read: ${[...new Set(names)].sort().join(", ")}; for a renamed field, increase ` +
        `stateVersion and write a migration; for a removed field, ${schema === undefined ? "drop it in a migration" : "reserve its number"}`,
    );
  }
}

function unreadInJson({ form, value, filled = [] }: ReadState, binding: Binding): string[] {
  const stored = readJson(form as string);
  // A filled field may be the new name of a stored field.
  filled.forEach((name) => delete (stored as Record<string, unknown>)[name]);
  const { schemas, codec } = binding.def.settings ?? {};
  const declaresFields = schemas?.state !== undefined || (codec !== undefined && "~standard" in codec);
  const initial = declaresFields ? undefined : jsonOf(binding.initial, binding);
  return [...dropped(stored, jsonOf(() => value, binding)), ...renamed(stored, initial)];
}

/** Returns the JSON that a state encodes to, or undefined if encoding fails. A real turn would report that failure. */
function jsonOf(state: () => unknown, binding: Binding): unknown {
  try {
    const written = binding.state.write(state(), undefined)?.payload;
    return isNoValue(written) ? undefined : readJson(jsonText(written));
  } catch {
    return undefined;
  }
}

/** Returns the stored fields that a schema or codec dropped when decoding. */
function dropped(stored: unknown, known: unknown): string[] {
  if (Array.isArray(stored) && Array.isArray(known) && stored.length === known.length) {
    return stored.flatMap((element, index) => dropped(element, known[index]));
  }
  if (!isJsonObject(stored) || !isJsonObject(known)) {
    return [];
  }
  return Object.keys(stored).flatMap((name) => (Object.hasOwn(known, name) ? dropped(stored[name], known[name]) : [name]));
}

/**
 * Returns the stored fields that were probably renamed.
 *
 * Without a schema, the initial state is the only list of the expected fields. A stored field that is not in that list
 * may simply be optional. It counts as renamed only if an expected field of the same type is missing from the stored
 * object.
 */
function renamed(stored: unknown, initial: unknown): string[] {
  if (!isJsonObject(stored) || !isJsonObject(initial)) {
    return [];
  }
  const lacking = Object.keys(initial).filter((name) => !Object.hasOwn(stored, name));
  const fits = (value: unknown): boolean => lacking.some((name) => initial[name] === null || kindOf(initial[name]) === kindOf(value));
  return Object.entries(stored).flatMap(([name, value]) =>
    Object.hasOwn(initial, name) ? renamed(value, initial[name]) : fits(value) ? [name] : [],
  );
}

function kindOf(json: unknown): string {
  return Array.isArray(json) ? "array" : typeof json === "bigint" ? "number" : typeof json;
}
