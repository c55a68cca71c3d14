/** The interval timers of the actor under test. */
import type { ActorDef, AnyAction } from "../definition.js";
import { toMillis } from "../duration.js";

interface Timer {
  readonly action: AnyAction;
  readonly intervalMs: number;
  dueMs: number;
}

/** The interval timers of one activation. */
export class KitTimers {
  readonly #timers: Timer[];

  constructor({ actions, settings }: ActorDef) {
    this.#timers = Object.entries(settings?.timers ?? {}).map(([name, interval]) => ({
      action: actions[name] as AnyAction,
      intervalMs: toMillis(interval ?? 0),
      dueMs: Infinity,
    }));
  }

  /** True if the type has no timers. */
  get none(): boolean {
    return this.#timers.length === 0;
  }

  /** Restarts all intervals. */
  arm(nowMs: number): void {
    for (const timer of this.#timers) {
      timer.dueMs = nowMs + timer.intervalMs;
    }
  }

  /** The earliest due time. */
  get dueMs(): number {
    return Math.min(...this.#timers.map(({ dueMs }) => dueMs));
  }

  /**
   * Returns the action of the earliest timer, and schedules its next tick after `nowMs`. Missed ticks collapse into
   * one.
   */
  fire(nowMs: number): AnyAction {
    const first = this.#timers.reduce((a, b) => (b.dueMs < a.dueMs ? b : a));
    const late = Math.floor((nowMs - first.dueMs) / first.intervalMs);
    first.dueMs += (late + 1) * first.intervalMs;
    return first.action;
  }
}
