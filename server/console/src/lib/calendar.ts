// Computes the firing times of schedules for the calendar view.
import type { CallOptions } from "@connectrpc/connect";

import type { Schedule, ScheduleSpec } from "../gen/callboard/control/v1/schedules_pb";
import { api, problemOf } from "./api";
import { counted, millis, moment } from "./format";

/** The maximum number of firing times that the calendar shows for one schedule. More would overlap. */
export const TIMES_MAX = 200;

export function ruleOf({ when }: ScheduleSpec): string {
  if (when.case === "cron") return when.value;
  if (when.case === "intervalMs") return `every ${millis(when.value)}`;
  if (when.case === "intervalMonths") return `every ${counted(when.value, "month")}`;
  return when.case === "atMs" ? `once, ${moment(when.value)}` : "once";
}

/**
 * Returns a schedule's next firing times. For a cron schedule, asks the node to evaluate the expression and time zone,
 * and returns null if the node rejects that request.
 */
export async function timesOf({ system, spec, nextMs, createdMs, fired }: Schedule, options: CallOptions): Promise<number[] | null> {
  if (!spec || !nextMs) return [];
  const { when, endsAtMs, maxFirings } = spec;
  const count = maxFirings ? Math.max(1, Math.min(TIMES_MAX, Number(maxFirings - fired))) : TIMES_MAX;
  if (when.case === "intervalMs") {
    const every = Number(when.value);
    // Skip the intervals that have already passed. If the schedule is paused, `nextMs` can be in the past.
    const passed = Math.max(0, Math.ceil((Date.now() - Number(nextMs)) / every));
    const times = Array.from({ length: count }, (_, step) => Number(nextMs) + (passed + step) * every);
    return times.filter((time) => !endsAtMs || time <= endsAtMs);
  }
  if (when.case !== "cron" && when.case !== "intervalMonths") return [Number(nextMs)];
  const target = { type: spec.target?.type, key: spec.target?.key, system: spec.target?.system || system };
  const timing = { target, action: spec.action, when, timeZone: spec.timeZone, startsAtMs: spec.startsAtMs || createdMs, endsAtMs };
  try {
    return (await api.schedules.previewSchedule({ spec: timing, count }, options)).timesMs.map(Number);
  } catch (thrown) {
    if (problemOf(thrown).unreachable) throw thrown;
    return null;
  }
}

export interface Span {
  name: string;
  hours: number;
  /** The hours between two lines of the calendar. */
  step: number;
}

export const SPANS: [Span, ...Span[]] = [
  { name: "24 hours", hours: 24, step: 4 },
  { name: "7 days", hours: 168, step: 24 },
  { name: "35 days", hours: 840, step: 168 },
];

/** Returns the calendar's grid lines, at whole hours or midnights in the browser's time zone. */
export function linesOf(from: number, { hours, step }: Span): { at: number; label: string }[] {
  const date = new Date(from);
  date.setHours(step < 24 ? date.getHours() - (date.getHours() % step) : 0, 0, 0, 0);
  const day = new Intl.DateTimeFormat("en", step > 24 ? { month: "short", day: "numeric" } : { weekday: "short" });
  return Array.from({ length: hours / step }, () => {
    const at = date.setHours(date.getHours() + step);
    return { at, label: date.getHours() ? date.toTimeString().slice(0, 5) : day.format(date) };
  });
}
