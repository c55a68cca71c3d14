// Converts the rows of a grouped query to the series of a chart.
import { counted } from "./format";
import { entryOf, type Plan } from "./plan";
import { type Cells, cellText } from "./result-table";

export interface Group {
  label: string;
  /** On a time axis, the number of buckets since the first one. */
  position: number;
  /** One value for each series. A series without a row in this group has none. */
  values: (number | undefined)[];
}

export interface ChartData {
  title: string;
  /** The unit of the buckets, if the groups are on a time axis. */
  unit?: string;
  series: string[];
  groups: Group[];
  /** The range of the values, which includes zero. */
  low: number;
  high: number;
  /** The aggregates that the user can choose from. An empty name stands for all of them. */
  choices: string[];
  /** Sentences about the rows that the chart leaves out. */
  omissions: string[];
}

/** The CSS classes with the colours of the series. */
export const TONES = ["node1", "node2", "node3", "node4", "node5", "node0"];
const CATEGORIES_MAX = 30;
const DAY_MS = 86_400_000;
const MONTH_MS = 30.436875 * DAY_MS;
/** The average duration of each unit, and how many characters of a bucket's start identify the bucket. */
const UNITS: Record<string, [ms: number, letters: number]> = {
  minute: [60_000, 16],
  hour: [3_600_000, 16],
  day: [DAY_MS, 10],
  week: [7 * DAY_MS, 10],
  month: [MONTH_MS, 7],
  quarter: [3 * MONTH_MS, 7],
  year: [12 * MONTH_MS, 4],
};

/** Reads a number or a numeric string. Null gives undefined, and any other value gives NaN. */
const numberOf = (json = "null"): number | undefined => (json === "null" ? undefined : Number(cellText(json).trim() || NaN));

/** Returns the chart of a result, or undefined if it has no groups or no numeric aggregate. */
export function chartOf(rows: Cells[], plan: Plan | undefined, chosen: string): ChartData | undefined {
  const grouped = plan?.groupColumns.filter((name) => rows[0]?.has(name)) ?? [];
  const axis = grouped.find((name) => entryOf(plan?.timeColumns, name)) ?? grouped[0];
  const numeric = plan?.aggregateColumns.filter((name) => {
    const values = rows.flatMap((cells) => numberOf(cells.get(name)) ?? []);
    return values.length && values.every(Number.isFinite);
  });
  if (axis === undefined || !numeric?.length) return undefined;

  const splits = grouped.filter((name) => name !== axis);
  const choices = splits.length || numeric.length === 1 ? numeric : ["", ...numeric];
  const choice = choices.includes(chosen) ? chosen : choices[0];
  const aggregates = choice ? [choice] : numeric;
  const unit = entryOf(plan?.timeColumns, axis);
  const [unitMs = 1, letters] = UNITS[unit ?? ""] ?? [];

  // Groups and series are identified by JSON text, because 1 and "1" are different groups with the same label.
  const series = new Map<string, { at: number; label: string }>();
  const byValue = new Map<string, Group>();
  let timeless = 0;
  for (const cells of rows) {
    const json = cells.get(axis) ?? "null";
    const text = cellText(json);
    const position = unit ? Date.parse(text) / unitMs : 0;
    if (Number.isNaN(position)) {
      timeless += 1;
      continue;
    }
    const group = byValue.get(json) ?? { label: unit ? text.slice(0, letters).replace("T", " ") : text, position, values: [] };
    byValue.set(json, group);
    for (const aggregate of aggregates) {
      const parts = splits.length ? splits.map((name) => cells.get(name)) : [JSON.stringify(aggregate)];
      const found = series.get(parts.join()) ?? { at: series.size, label: parts.map(cellText).join(", ") };
      series.set(parts.join(), found);
      if (found.at >= TONES.length) continue;
      // Two rows fall on one bar if the query groups by a column that it does not select.
      if (found.at in group.values) return undefined;
      group.values[found.at] = numberOf(cells.get(aggregate));
    }
  }

  const all = [...byValue.values()].sort((a, b) => a.position - b.position);
  const first = all[0];
  if (!first) return undefined;
  // Rounding evens out months of different lengths and changes of daylight saving time.
  const groups = (unit ? all : all.slice(0, CATEGORIES_MAX)).map((it) => ({ ...it, position: Math.round(it.position - first.position) }));
  const values = groups.flatMap((group) => group.values.filter((value) => value !== undefined));
  const low = Math.min(0, ...values);
  return {
    title: `${aggregates.join(", ")} by ${[axis, ...splits].join(" and ")}`,
    unit,
    series: [...series.values()].slice(0, TONES.length).map(({ label }) => label),
    groups,
    low,
    high: Math.max(0, ...values) || (low ? 0 : 1),
    choices,
    omissions: [
      groups.length < all.length && `It has the first ${groups.length} of ${all.length} categories.`,
      series.size > TONES.length && `It has the first ${TONES.length} of ${series.size} series.`,
      timeless > 0 && `It leaves out ${counted(timeless, "row")} without a time.`,
    ].filter((text) => text !== false),
  };
}
