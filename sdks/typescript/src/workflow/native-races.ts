/**
 * Follows the `Promise.race` and `Promise.any` calls of one execution, whose losers keep running.
 *
 * A race of a signal's own promise is fully visible. The promise of an async function or of a `then` with effects is
 * opaque: it may contain any wait, and its code may need the signal. Such a wait is never paused, and only reported.
 */
import type { Branches } from "./branches.js";
import { callSite } from "./call-site.js";
import type { SignalWait } from "./signal-wait.js";
import { SignalPromise } from "./signal-wait.js";

/** Marks the promise of a single operation. */
export const OPERATION = Symbol("operation");

/** An opaque promise that has entered a race. */
interface Contender {
  openRaces: number;
  /** The number of waits that had begun when it last lost. Any of them may be its own. */
  waitsAtLoss: number;
}

const ADVICE = "Promise.race does not stop its losers. Use wf.race, or the signal's timeout.";

export class NativeRaces {
  readonly #branches: Branches;
  /** The pending waits, each with the number of earlier ones. */
  readonly #waits = new Map<SignalWait, number>();
  readonly #contenders = new Map<unknown, Contender>();
  /** The waits that have taken a signal for a loser, by the wait itself or by the opaque promise. */
  readonly #taken = new Map<unknown, SignalWait>();
  #waitCount = 0;
  #lastReceived: { readonly wait: SignalWait; readonly reaction: number } | undefined;

  constructor(branches: Branches) {
    this.#branches = branches;
  }

  /** Adds a wait before its request. Returns true if an earlier one for its signal may be a loser that is not paused. */
  beginWait(wait: SignalWait): boolean {
    this.reportUnread(({ signal }) => signal === wait.signal);
    const earlier = [...this.#waits].filter(([{ signal }]) => signal === wait.signal);
    earlier.forEach(([other]) => other.pauseIfDropped());
    this.#waits.set(wait, this.#waitCount++);
    const [, oldest = Infinity] = earlier.find(([other]) => other.hasReader) ?? [];
    return [...this.#contenders.values()].some(({ openRaces, waitsAtLoss }) => openRaces === 0 && oldest < waitsAtLoss);
  }

  /** Removes a wait, before the function sees its outcome. */
  endWait(wait: SignalWait, hasReceived: boolean): void {
    wait.hasEnded = true;
    this.#waits.delete(wait);
    if (hasReceived && wait.isDropped) {
      this.#taken.set(wait, wait);
    } else if (hasReceived) {
      this.#lastReceived = { wait, reaction: this.#branches.reaction };
    }
  }

  /** Warns of a signal that only a loser has. `isCertain` is false for an opaque loser, whose readers are unknown. */
  reportUnread(matters: (wait: SignalWait, isCertain: boolean) => boolean): void {
    for (const [loser, wait] of this.#taken) {
      if (loser === wait && !wait.isDropped) {
        this.#taken.delete(loser);
      } else if (matters(wait, loser === wait)) {
        this.#taken.delete(loser);
        this.#warn(`The wait "${wait.name}" has taken a signal "${wait.signal}" after it had lost a race.`);
      }
    }
  }

  /** Runs `native`, which is `Promise.race` or `Promise.any`. */
  run(native: (values: unknown[]) => Promise<unknown>, values: unknown[]): Promise<unknown> {
    const branches = this.#branches;
    const waits = values.flatMap((value) => (value instanceof SignalPromise ? [value.wait] : []));
    const hasOperation = values.some((value) => OPERATION in Object(value));
    const isVisible = hasOperation || waits.length > 0;
    // A library, such as a logger, can race its own I/O in the function's async context.
    const isOfFunction = isVisible || !callSite().isOfLibrary;
    if (isOfFunction) {
      branches.observe();
    }
    const { reaction } = branches;
    const paused = waits.find(({ isPaused, hasEnded }) => isPaused && !hasEnded);
    const opaque = values.filter(isOpaque);
    waits.forEach((wait) => wait.enterRace());
    opaque.forEach((promise) => this.#enter(promise));
    const decided = (): void => {
      const losers = opaque.flatMap((promise) => this.#contenders.get(promise) ?? []);
      for (const loser of losers) {
        loser.openRaces -= 1;
        loser.waitsAtLoss = this.#waitCount;
      }
      // The losers may all be native waits, as with a request and its timeout.
      if (isVisible || (isOfFunction && losers.length > branches.countPendingWaits(reaction))) {
        branches.endRace(reaction);
      }
      const isImmediate = branches.reaction === reaction;
      if (isImmediate && paused !== undefined) {
        this.#warn(`A race has ended at once, and may have missed a signal, because "${paused.name}" was paused after an earlier race.`);
      }
      waits.forEach((wait) => wait.leaveRace(isImmediate && !hasOperation));
    };
    const result = native(values.map((value) => (value instanceof SignalPromise ? value.outcome : value)));
    result.then(decided, decided);
    return result;
  }

  /** Frees the waits, because a promise that outlives the execution keeps this object. */
  close(): void {
    this.#waits.clear();
    this.#contenders.clear();
    this.#taken.clear();
    this.#lastReceived = undefined;
  }

  #enter(promise: Promise<unknown>): void {
    const contender = this.#contenders.get(promise) ?? { openRaces: 0, waitsAtLoss: 0 };
    contender.openRaces += 1;
    this.#taken.delete(promise);
    if (!this.#contenders.has(promise)) {
      const settle = (): void => this.#settle(promise, contender);
      this.#contenders.set(promise, contender);
      promise.then(settle, settle);
    }
  }

  #settle(promise: Promise<unknown>, { openRaces }: Contender): void {
    this.#contenders.delete(promise);
    if (openRaces === 0 && this.#lastReceived?.reaction === this.#branches.reaction) {
      this.#taken.set(promise, this.#lastReceived.wait);
      const awaited = new Set([...this.#waits.keys()].map(({ signal }) => signal));
      this.reportUnread(({ signal }) => awaited.has(signal));
    }
  }

  #warn(problem: string): void {
    this.#branches.warn("OVERLAPPING_WAITS", `${problem} ${ADVICE}`);
  }
}

function isOpaque(value: unknown): value is Promise<unknown> {
  return value instanceof Promise && !(value instanceof SignalPromise) && !(OPERATION in value);
}
