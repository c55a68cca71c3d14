// Chooses the labelled positions on a chart's axes.

/** Returns the axis ticks from `low` to `high`, using the first step that gives at most `most` intervals. */
export function ticks(low: number, high: number, steps: number[], most: number): number[] {
  const step = steps.find((it) => (high - low) / it <= most) ?? high - low;
  const first = Math.ceil(low / step);
  return Array.from({ length: Math.floor(high / step) - first + 1 }, (_, at) => (first + at) * step);
}

/** Returns round values from `low` to `high`, which are at least `stepMin` apart. */
export function valueTicks(low: number, high: number, stepMin = 0): number[] {
  const steps = [0.2, 0.5, 1, 2].map((it) => Math.max(stepMin, it * 10 ** Math.floor(Math.log10(high - low))));
  return ticks(low, high, steps, 5);
}
