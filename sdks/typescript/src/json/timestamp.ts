/** Converts between `Date`s and ISO 8601 timestamps, without losing the digits that other languages write. */

/**
 * Matches timestamps that do not depend on the local time zone: a date alone (UTC in ISO 8601), or a time with a zone.
 */
const ZONED = /^\d{4}(?:-\d{2}){0,2}$|:\d{2}.*(?:Z|UTC?|GMT|[ECMP][SD]T|[+-]\d{2}(?::?\d{2})?$)/i;
const LATE_DAY = /^(\d{4}-\d{2})-(29|30|31)/;
const BEYOND_MILLISECONDS = /:\d{2}\.\d{3}(\d*[1-9])/;

/** The digits of a decoded timestamp that its `Date` cannot hold. They apply while the `Date` keeps its time. */
const extraDigits = new WeakMap<Date, { readonly time: number; readonly digits: string }>();

/** Returns the timestamp, or the reason why the text is not one. */
export function parseTimestamp(text: string): Date | "invalid" | "no time zone" {
  const date = new Date(text);
  const [, month, day] = LATE_DAY.exec(text) ?? [];
  // JavaScript reads 30 February as a day in March.
  if (Number.isNaN(date.getTime()) || (day !== undefined && new Date(`${month}-${day}`).getUTCDate() !== Number(day))) {
    return "invalid";
  }
  if (!ZONED.test(text)) {
    return "no time zone";
  }
  const digits = BEYOND_MILLISECONDS.exec(text)?.[1];
  if (digits !== undefined) {
    extraDigits.set(date, { time: date.getTime(), digits });
  }
  return date;
}

/** Formats a valid `Date` in UTC. */
export function formatTimestamp(date: Date): string {
  const text = date.toISOString();
  const extra = extraDigits.get(date);
  return extra?.time === date.valueOf() ? `${text.slice(0, -1)}${extra.digits}Z` : text;
}
