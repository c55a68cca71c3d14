// Computes rates and percentiles from the difference between two readings of the node's cumulative counters.
import type { ActionActivity, GetActivityResponse, TypeActivity } from "../gen/callboard/control/v1/insight_pb";
import { api } from "./api";
import { poll, type Polled } from "./live.svelte";
import { route } from "./route.svelte";
import { session } from "./session.svelte";

export const PHASES = ["wait", "host", "commit"] as const;
export type Phase = (typeof PHASES)[number];

const EVERY_MS = 2_000;
/** The number of chart points that cover five minutes. */
const POINTS_MAX = 150;
/** Readings further apart than this are drawn with a gap, because polling was paused in between. */
const GAP_MS = 30_000;

/** The summed counters of any number of actions. */
export class Tally {
  turns = 0;
  failures = 0;
  readonly buckets: Record<Phase, number[]> = { wait: [], host: [], commit: [] };
  readonly sums: Record<Phase, number> = { wait: 0, host: 0, commit: 0 };
  readonly #bounds: bigint[];

  /** Sums the counters in `now` and subtracts those in `before`. */
  constructor(bounds: bigint[], now: ActionActivity[], before: ActionActivity[] = []) {
    this.#bounds = bounds;
    for (const action of now) this.#add(action, 1);
    for (const action of before) this.#add(action, -1);
  }

  #add(action: ActionActivity, sign: number): void {
    this.turns += sign * Number(action.host?.count ?? 0);
    for (const failures of Object.values(action.failures)) this.failures += sign * Number(failures);
    for (const phase of PHASES) {
      const buckets = this.buckets[phase];
      this.sums[phase] += sign * Number(action[phase]?.sumMicros ?? 0);
      action[phase]?.buckets.forEach((count, at) => (buckets[at] = (buckets[at] ?? 0) + sign * Number(count)));
    }
  }

  /** Returns a percentile in microseconds, interpolated linearly within its bucket. */
  percentile(phase: Phase, share: number): number | null {
    const buckets = this.buckets[phase];
    let left = share * buckets.reduce((sum, count) => sum + count, 0);
    for (const [at, count] of buckets.entries()) {
      if (count > 0 && left <= count) {
        const lower = Number(this.#bounds[at - 1] ?? 0);
        return lower + ((Number(this.#bounds[at] ?? lower) - lower) * left) / count;
      }
      left -= count;
    }
    return null;
  }
}

/** The activity between two readings. Null means unknown. */
export interface Point {
  seconds: number;
  turns: number | null;
  failures: number | null;
  p50: number | null;
  wait: number | null;
  host: number | null;
  commit: number | null;
  active: number | null;
  backlog: number | null;
}

const UNKNOWN = { turns: null, failures: null, p50: null, wait: null, host: null, commit: null, active: null, backlog: null };

export const backlogOf = (type: TypeActivity): number => Number(type.mailboxCalls + type.storedCalls);

function pointOf(now: GetActivityResponse, before: GetActivityResponse | undefined, name: string): Point {
  const types = (reading: GetActivityResponse): TypeActivity[] => reading.types.filter(({ type }) => !name || type === name);
  const actions = (reading: GetActivityResponse): ActionActivity[] => types(reading).flatMap((type) => type.actions);
  const sum = (of: (type: TypeActivity) => number): number => types(now).reduce((all, type) => all + of(type), 0);
  const gauges = { ...UNKNOWN, seconds: Number(now.atMs) / 1e3, active: sum((type) => Number(type.active)), backlog: sum(backlogOf) };
  if (!before) return gauges;
  const tally = new Tally(now.boundsMicros, actions(now), actions(before));
  const seconds = Number(now.atMs - before.atMs) / 1e3;
  // A negative difference means that a node restarted and reset its counters.
  if (tally.turns < 0 || tally.failures < 0) return gauges;
  const [wait = null, host = null, commit = null] = PHASES.map((phase) => tally.percentile(phase, 0.99));
  const p50 = tally.percentile("host", 0.5);
  return { ...gauges, turns: tally.turns / seconds, failures: tally.failures / seconds, p50, wait, host, commit };
}

/** The recent readings of one system. They persist across pages, so that navigation does not reset the charts. */
class Readings {
  now = $state.raw<GetActivityResponse>();
  /** The previous reading, if it is comparable with the current one. */
  before = $state.raw<GetActivityResponse>();
  /** Chart points by type. The empty name holds the points of the whole system. */
  points = $state.raw(new Map<string, Point[]>());

  add(now: GetActivityResponse): void {
    const last = this.now;
    const apart = last ? Number(now.atMs - last.atMs) : 0;
    const before = apart > 0 && apart < GAP_MS && String(last?.silentNodes) === String(now.silentNodes) ? last : undefined;
    const grown = (name: string): [string, Point[]] => {
      const point = pointOf(now, before, name);
      const kept = (this.points.get(name) ?? []).filter(({ seconds }) => seconds < point.seconds && seconds > point.seconds - 300);
      const gap = kept.length && !before ? [{ ...UNKNOWN, seconds: point.seconds - 0.001 }] : [];
      return [name, [...kept, ...gap, point].slice(-POINTS_MAX)];
    };
    this.points = new Map(["", ...now.types.map(({ type }) => type)].map(grown));
    this.before = before;
    this.now = now;
  }

  of(type: string): Point[] {
    return this.points.get(type) ?? [];
  }
}

let kept = { owner: "", readings: new Readings() };

/** Polls the selected system's counters while the calling page is mounted. */
export function watchActivity(): { polled: Polled<GetActivityResponse>; pointsOf(type: string): Point[] } {
  const owner = `${route.system} ${session.key}`;
  if (kept.owner !== owner) kept = { owner, readings: new Readings() };
  const { readings } = kept;
  const read: typeof api.insight.getActivity = async (request, options) => {
    const reading = await api.insight.getActivity(request, options);
    readings.add(reading);
    return reading;
  };
  // Poll faster at first, because the first rate needs two readings.
  const polled = poll(() => ({ system: route.system }), read, () => (readings.before ? EVERY_MS : EVERY_MS / 4));
  // Without a current reading, return no points, so that stale data is not shown as current.
  return { polled, pointsOf: (type) => (polled.data ? readings.of(type) : []) };
}
