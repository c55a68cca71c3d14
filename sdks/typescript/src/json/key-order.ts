/**
 * Remembers the order of an object's keys in JSON. JavaScript lists keys such as "10" and "2" first and in ascending
 * order, which would reorder a `Map` with numeric keys on its way through an object.
 */

interface KeyOrder {
  /** The result of `Object.keys` when the order was recorded. */
  readonly native: readonly string[];
  readonly json: readonly string[];
}

const orders = new WeakMap<object, KeyOrder>();

/** Matches a key that JavaScript may move. */
const NUMERIC_KEY = /"\d{1,10}"\s*:/;
/** Matches a string, with the colon after it if it is a key, or the punctuation of an object or array. */
const TOKEN = /("[^"\\]*(?:\\.[^"\\]*)*")(\s*:)?|[{}[\],]/gs;

/** Records the order of an object's keys, if it differs from JavaScript's. */
export function setKeyOrder(object: object, json: readonly string[]): void {
  const native = Object.keys(object);
  if (native.length === json.length && !areEqual(native, json) && json.every((key) => Object.hasOwn(object, key))) {
    orders.set(object, { native, json });
  }
}

/** Returns the recorded order of an object's keys, unless keys were added, removed or moved since then. */
export function recordedKeyOrder(object: object, native: readonly string[]): readonly string[] | undefined {
  // Only an object that starts with a numeric key can have a record. This test is faster than the lookup.
  const first = native[0]?.charCodeAt(0) ?? 0;
  const order = first >= 0x30 && first <= 0x39 ? orders.get(object) : undefined;
  return order !== undefined && areEqual(order.native, native) ? order.json : undefined;
}

/** Returns an object's keys in their order in JSON. */
export function orderedKeys(object: object): readonly string[] {
  const native = Object.keys(object);
  return recordedKeyOrder(object, native) ?? native;
}

/** An object or array whose closing bracket the scan has not reached yet. */
interface Open {
  readonly value: unknown;
  readonly keys: string[];
  /** The key or index of the current member. */
  member: string | number;
}

/** Records the key orders of all objects in a value that was parsed from `text`. */
export function recordKeyOrders(text: string, value: unknown): void {
  if (!NUMERIC_KEY.test(text)) {
    return;
  }
  const parents: Open[] = [];
  let open: Open = { value: [value], keys: [], member: 0 };
  for (const [token, quoted, colon] of text.matchAll(TOKEN)) {
    if (quoted !== undefined) {
      if (colon !== undefined) {
        open.member = quoted.includes("\\") ? (JSON.parse(quoted) as string) : quoted.slice(1, -1);
        open.keys.push(open.member);
      }
    } else if (token === "{" || token === "[") {
      parents.push(open);
      // A value is missing if a repeated key has replaced it.
      open = { value: (open.value as Record<string, unknown> | null | undefined)?.[open.member], keys: [], member: 0 };
    } else if (token === ",") {
      open.member = typeof open.member === "number" ? open.member + 1 : open.member;
    } else {
      if (open.keys.length > 1 && typeof open.value === "object" && open.value !== null) {
        setKeyOrder(open.value, [...new Set(open.keys)]);
      }
      open = parents.pop() as Open;
    }
  }
}

function areEqual(one: readonly string[], other: readonly string[]): boolean {
  return one.length === other.length && one.every((key, index) => key === other[index]);
}
