/** Parses durations: a number of milliseconds, or a string such as "250ms", "2s", "5m", "1h" or "7d". */

/** A duration: a number of milliseconds, or a string with a unit, such as "250ms", "2s", "5m", "1h" or "7d". */
export type Duration = number | `${number}${"ms" | "s" | "m" | "h" | "d"}`;

const UNITS = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 } as const;
const PATTERN = /^(\d+(?:\.\d+)?)(ms|s|m|h|d)$/;

/**
 * Converts a duration to whole milliseconds.
 *
 * @throws RangeError if the duration is negative, not finite, or malformed.
 */
export function toMillis(duration: Duration): number {
  if (typeof duration === "number") {
    if (!Number.isFinite(duration) || duration < 0) {
      throw new RangeError(`A duration must be a finite number >= 0, not ${duration}.`);
    }
    return Math.round(duration);
  }
  const match = PATTERN.exec(duration);
  if (match === null) {
    throw new RangeError(`"${duration}" is not a duration; write 1500 or "1.5s" (ms, s, m, h, d).`);
  }
  return Math.round(Number(match[1]) * UNITS[match[2] as keyof typeof UNITS]);
}
