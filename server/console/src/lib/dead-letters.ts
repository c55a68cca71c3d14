// Converts the filter of the dead letters page to a request and to a description.
import { moment } from "./format";
import type { route } from "./route.svelte";

/** The choices of the time filter. N selects dead letters from the last N hours, and -N selects older ones. */
export const PERIODS: [hours: string, label: string][] = [
  ["", "Any time"],
  ["1", "In the last hour"],
  ["24", "In the last 24 hours"],
  ["-24", "Over 24 hours ago"],
  ["-168", "Over 7 days ago"],
];

export type Selection = ReturnType<typeof selectionOf>;

export function selectionOf(from: typeof route) {
  const [sourceType, targetType, action, channel, reason] = ["type", "target", "action", "channel", "reason"].map((name) => from.get(name));
  const hours = Number(/^-?\d{1,5}$/.exec(from.get("hours"))?.[0] ?? 0);
  // Convert the period to an absolute time once. A bulk retry or drop then covers the same period that the user saw in
  // the list and confirmed.
  const boundary = BigInt(Date.now() - Math.abs(hours) * 3_600_000);
  const [diedSinceMs, diedBeforeMs] = [hours > 0 ? boundary : 0n, hours < 0 ? boundary : 0n];
  const named = { "from type": sourceType, "to type": targetType, action, channel, "error reason": reason };
  const conditions = Object.entries(named).flatMap(([name, value]) => (value ? [`${name} "${value}"`] : []));
  if (hours) conditions.push(`failed ${hours > 0 ? "since" : "before"} ${moment(boundary)}`);
  const filter = { targetType, action, channel, reason, diedSinceMs, diedBeforeMs };
  return { request: { system: from.system, sourceType, filter }, conditions };
}
