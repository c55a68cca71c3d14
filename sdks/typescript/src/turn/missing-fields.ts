/** Finds fields that are in the initial state but not in a stored state. They often cause failures after a deploy. */
import type { Binding } from "../binding.js";
import { isNoValue, jsonText } from "../codec.js";
import { isCallboardError } from "../errors.js";
import type { ReadState } from "../state.js";

/** The missing fields that were already reported for each type. */
const reported = new WeakMap<Binding, Set<string>>();

/** Returns the fields of the initial state that a stored state lacks after migration. Only checks JSON states. */
function missingFields(read: ReadState | undefined, binding: Binding): string[] {
  if (typeof read?.form !== "string") {
    return [];
  }
  try {
    const first = binding.state.write(binding.initial(), undefined)?.payload;
    const stored = JSON.parse(read.form) as unknown;
    return isNoValue(first) || !isObject(stored)
      ? []
      : Object.keys(JSON.parse(jsonText(first)) as object).filter((name) => !Object.hasOwn(stored, name));
  } catch {
    // If the initial state cannot be encoded, a new actor's first turn reports it.
    return [];
  }
}

/**
 * Returns the missing fields that have not yet been reported for this type. Thousands of states may lack the same
 * field.
 */
export function unreportedMissingFields(read: ReadState | undefined, binding: Binding): string[] {
  const reportedNames = reported.get(binding) ?? new Set();
  const names = missingFields(read, binding).filter((name) => !reportedNames.has(name));
  reported.set(binding, new Set([...reportedNames, ...names]));
  return names;
}

/**
 * Adds the state's missing fields to an action's error, to explain messages such as "Cannot read properties of
 * undefined".
 */
export function withMissingFields(error: unknown, read: ReadState | undefined, binding: Binding): unknown {
  const names = error instanceof Error && !isCallboardError(error) ? missingFields(read, binding) : [];
  if (!(error instanceof Error) || names.length === 0) {
    return error;
  }
  const message = `${error.message.replace(/\.$/, "")}. The stored state lacks ${names.join(", ")}: ${ADVICE}`;
  return Object.assign(new Error(message, { cause: error }), { name: error.name });
}

/** The advice for a missing field. */
export const ADVICE = "initial() only applies to new actors, so set fillMissing: true, make the field optional, or add it in migrate";

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
