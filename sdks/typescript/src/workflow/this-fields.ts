/** Finds a step that reads a field of `this` in a loop that changes the field. The inspector does not show `this`. */
import type { Branches } from "./branches.js";
import { callSite } from "./call-site.js";
import { checkSource } from "./source-checks.js";

const FIELD = /\bthis\.#?[A-Za-z_]\w*/g;

/** For each execution, how often it has requested a step with each source. */
const requests = new WeakMap<Branches, Map<string, number>>();

/**
 * Call it when the function requests a step whose body is an arrow function. The result returns a field that may have changed
 * since then, because the function has requested the same body again.
 */
export function watchThis(branches: Branches, source: string): (() => string | undefined) | undefined {
  const field = source.match(FIELD)?.find(isCounter);
  if (field === undefined) {
    return undefined;
  }
  const counts = requests.get(branches) ?? new Map<string, number>();
  const count = (counts.get(source) ?? 0) + 1;
  requests.set(branches, counts.set(source, count));
  return () => (counts.get(source) === count ? undefined : field);
}

/** Returns true if the caller's file updates the field in place, or assigns it in more than one place. */
function isCounter(field: string): boolean {
  const { frame } = callSite();
  const name = String.raw`${field.replace(".", "\\.")}\b`;
  const update = new RegExp(String.raw`${name}\s*(\+\+|--|[-+*/]=)|(\+\+|--)${name}`);
  const assignment = new RegExp(String.raw`(${name}|^\s*${field.slice("this.".length)}\b)\s*=(?![=>])`, "gm");
  const test = (lines: string[], earlier: string[]): boolean => {
    const text = [...earlier, ...lines].join("\n");
    return update.test(text) || (text.match(assignment)?.length ?? 0) > 1;
  };
  return frame !== undefined && checkSource(frame, field, test);
}
