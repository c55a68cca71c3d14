/** Deep-copies plain objects and arrays. Other values inside them are shared with the original. */

/** Returns a copy that shares no plain object or array with the value. */
export function copyPlain<T>(value: T, copies = new Map<unknown, unknown>()): T {
  if (!isPlain(value) && !Array.isArray(value)) {
    return value;
  }
  const cached = copies.get(value);
  if (cached !== undefined) {
    return cached as T;
  }
  // Preserve the holes of a sparse array, so that the JSON writer can reject them.
  const copy = Array.isArray(value)
    ? new Array<unknown>(value.length)
    : (Object.create(Object.getPrototypeOf(value) as object | null) as object);
  copies.set(value, copy);
  for (const [name, member] of Object.entries(value)) {
    Object.defineProperty(copy, name, { value: copyPlain(member, copies), enumerable: true, configurable: true, writable: true });
  }
  return copy as T;
}

/**
 * Returns true for object literals and objects without a prototype. Also accepts objects from other realms, which test
 * runners often use.
 */
export function isPlain(value: unknown): value is object {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    return false;
  }
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
}
