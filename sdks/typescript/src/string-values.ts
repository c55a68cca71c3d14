/** Converts tag and metadata values to strings, because JavaScript callers can pass any value. */

/**
 * Returns the entries with their values as strings. Omits undefined values.
 *
 * @param name The name of the entries in error messages, such as "tags".
 * @throws TypeError if a value is not a string, number or boolean, because its string form would lose information.
 */
export function toStringValues(entries: Readonly<Record<string, unknown>>, name: string): Record<string, string> {
  const texts: Record<string, string> = {};
  for (const [key, value] of Object.entries(entries)) {
    if (typeof value === "string" || typeof value === "boolean" || typeof value === "bigint" || Number.isFinite(value)) {
      texts[key] = String(value);
    } else if (value !== undefined) {
      throw new TypeError(`${name}.${key} is ${String(value)}, but must be a string.`);
    }
  }
  return texts;
}
