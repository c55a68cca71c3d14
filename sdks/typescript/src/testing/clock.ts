/** The test kit's virtual clock, which moves only when the test advances it. */
import type { Duration } from "../duration.js";
import { toMillis } from "../duration.js";

/** Runs the events that are due up to `untilMs`, and moves the clock with `setNow`. @internal */
export type RunUntil = (untilMs: number, setNow: (nowMs: number) => void) => Promise<void>;

/** A clock that moves only when the test advances it. */
export class VirtualClock {
  #nowMs: number;
  readonly #runUntil: RunUntil;

  constructor(start: Date, runUntil: RunUntil) {
    this.#nowMs = start.getTime();
    this.#runUntil = runUntil;
  }

  /** Returns the time that actors see as `ctx.now()`. */
  now(): Date {
    return new Date(this.#nowMs);
  }

  /**
   * Advances the clock. Timers and the actor's delayed calls to itself run in time order, an idle actor is deactivated,
   * and turns that exceed their timeout are aborted.
   */
  async advance(duration: Duration): Promise<void> {
    await this.#runUntil(this.#nowMs + toMillis(duration), (nowMs) => {
      this.#nowMs = nowMs;
    });
    // Let the promises of calls that just completed settle before the test continues.
    await new Promise((resolve) => setImmediate(resolve));
  }
}
