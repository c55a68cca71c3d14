/**
 * The named timers of the actor under test. As on a node, a timer is a delayed call. The call is dropped if the timer
 * is replaced or cancelled before the call runs.
 */
import { CallboardError, Code } from "../errors.js";
import type { TimerOut } from "../turn/outputs.js";

const TIMERS_MAX = 1_024;

/** A named timer that has not run yet. */
export interface PendingTimer {
  readonly name: string;
  /** The action's wire name. */
  readonly action: string;
  /** The decoded argument. */
  readonly argument: unknown;
  /** When the timer is due. */
  readonly at: Date;
}

/** The current timer of each name. */
export class KitNamedTimers {
  readonly #byName = new Map<string, PendingTimer>();

  /** The timers, sorted by due time. */
  get all(): PendingTimer[] {
    return [...this.#byName.values()].sort((a, b) => a.at.getTime() - b.at.getTime());
  }

  /** @throws CallboardError QUOTA_EXCEEDED if the changes would leave the actor with too many timers. */
  check(changes: readonly TimerOut[]): void {
    const names = new Set(this.#byName.keys());
    changes.forEach(({ name, call }) => (call === undefined ? names.delete(name) : names.add(name)));
    if (names.size > TIMERS_MAX) {
      const message =
        `The actor would have more than ${TIMERS_MAX} timers; the turn was discarded. ` +
        "Cancel some, or keep the due times in the state and set one timer for the earliest.";
      throw new CallboardError(Code.RESOURCE_EXHAUSTED, "QUOTA_EXCEEDED", message, { metadata: { limit: String(TIMERS_MAX) } });
    }
  }

  set(timer: PendingTimer): void {
    this.#byName.set(timer.name, timer);
  }

  cancel(name: string): void {
    this.#byName.delete(name);
  }

  cancelAll(): void {
    this.#byName.clear();
  }

  /**
   * Returns false if the timer was replaced or cancelled. Returns true for undefined, which means a call without a
   * timer.
   */
  isCurrent(timer: PendingTimer | undefined): boolean {
    return timer === undefined || this.#byName.get(timer.name) === timer;
  }

  /** Removes a timer whose call has completed, unless that call set a new timer with the same name. */
  ended(timer: PendingTimer | undefined): void {
    if (timer !== undefined && this.isCurrent(timer)) {
      this.cancel(timer.name);
    }
  }
}
