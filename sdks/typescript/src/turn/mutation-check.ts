/**
 * Detects read-only actions that mutate their state or tags. Such changes are never stored. They are not an error,
 * because an action may make them only to build its reply, so the host logs one warning.
 */
import type { BoundAction } from "../binding.js";

/** The number of turns to check per action. Each check costs as much as encoding the state twice. */
const TURNS_CHECKED = 100;

/** The number of turns that remain to be checked for each action. */
const left = new WeakMap<BoundAction, number>();

/** Returns true if the next turn of this read-only action should be checked, and counts that turn. */
export function shouldCheckMutations(action: BoundAction): boolean {
  const turns = left.get(action) ?? TURNS_CHECKED;
  left.set(action, turns - 1);
  return turns > 0;
}

/** Stops checking an action after its warning has been logged. */
export function stopCheckingMutations(action: BoundAction): void {
  left.set(action, 0);
}

/**
 * Returns the path of the first change, such as ".items[2].price", or undefined. Ignores reordered arrays, and empty
 * fields added by a lookup with `??=`.
 */
export function changedAt(before: unknown, after: unknown): string | undefined {
  if (Array.isArray(before) && Array.isArray(after) && before.length === after.length) {
    return inOrder(before) === inOrder(after) ? undefined : changedField(before, after, (index) => `[${index}]`);
  }
  if (isObject(before) && isObject(after)) {
    const added = Object.keys(after).find((name) => !Object.hasOwn(before, name) && !isEmpty(after[name]));
    return changedField(before, after, (name) => `.${name}`) ?? (added === undefined ? undefined : `.${added}`);
  }
  return before === after ? undefined : "";
}

function changedField(before: object, after: object, shown: (name: string) => string): string | undefined {
  for (const [name, value] of Object.entries(before)) {
    const path = changedAt(value, (after as Readonly<Record<string, unknown>>)[name]);
    if (path !== undefined) {
      return shown(name) + path;
    }
  }
  return undefined;
}

/** Returns an order-independent representation of an array. */
function inOrder(list: readonly unknown[]): string {
  return JSON.stringify(list.map((one) => JSON.stringify(one)).sort());
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function isEmpty(value: unknown): boolean {
  return !value || value === "0" || (typeof value === "object" && Object.values(value).every(isEmpty));
}
