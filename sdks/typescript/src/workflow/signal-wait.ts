/**
 * Keeps a wait that has lost a `Promise.race` from taking a signal. A wait is paused only if that race was its only
 * reader. It continues as soon as any code reads it again.
 */

/** An arrow function that only builds a value, such as `() => true` or `(value) => ({ value })`, without its strings. */
const PURE_FUNCTION = /^\(?[\w$\s,{}]*\)?\s*=>\s*\(?(?![^]*\b(?:new|delete)\b)[\w$\s,.:!?{}[\]]*\)?$/;
const STRING = /"[^"\\]*"|'[^'\\]*'/g;

/** Marks the promise of an operation. */
export const OPERATION = Symbol("operation");

/** The readers of one wait for a signal. */
class SignalWait {
  readonly #pause: (isPaused: boolean) => void;
  #readers = 0;
  #isPaused = false;
  #hasEnded = false;

  constructor(outcome: Promise<unknown>, pause: (isPaused: boolean) => void) {
    const end = (): void => void (this.#hasEnded = true);
    this.#pause = pause;
    outcome.then(end, end);
  }

  read(): void {
    this.#readers += 1;
    this.#set(false);
  }

  loseRace(): void {
    this.#set(this.#readers === 1);
  }

  #set(isPaused: boolean): void {
    if (isPaused !== this.#isPaused && !this.#hasEnded) {
      this.#isPaused = isPaused;
      this.#pause(isPaused);
    }
  }
}

/** A promise that notices its readers. `await` calls `then` only for a subclass. */
class SignalPromise<T> extends Promise<T> {
  static override readonly [Symbol.species] = Promise;
  readonly outcome: Promise<T>;
  readonly wait: SignalWait;

  constructor(outcome: Promise<T>, wait: SignalWait) {
    super((resolve, reject) => outcome.then(resolve, reject));
    void super.then(undefined, () => {});
    this.outcome = outcome;
    this.wait = wait;
  }

  override then<A = T, B = never>(onValue?: ((value: T) => A | PromiseLike<A>) | null, onError?: ((error: any) => B | PromiseLike<B>) | null): Promise<A | B> {
    const derived = this.outcome.then(onValue, onError);
    // Any other callback may have an effect, such as setting a flag.
    if (!onError && PURE_FUNCTION.test(String(onValue).replace(STRING, ""))) {
      return new SignalPromise(derived, this.wait);
    }
    this.wait.read();
    return derived;
  }
}

/** Returns the promise that the function gets for a wait. */
export function pausable<T>(outcome: Promise<T>, pause: (isPaused: boolean) => void): Promise<T> {
  return new SignalPromise(outcome, new SignalWait(outcome, pause));
}

/** Returns the promises to race, and the function to call when the race is decided. */
export function raceSignals(values: Iterable<unknown>): { promises: unknown[]; hasOperation: boolean; hasSignal: boolean; pauseLosers: () => void } {
  const all = [...values];
  const waits = all.flatMap((value) => (value instanceof SignalPromise ? [value.wait] : []));
  waits.forEach((wait) => wait.read());
  return {
    promises: all.map((value) => (value instanceof SignalPromise ? value.outcome : value)),
    hasOperation: all.some((value) => OPERATION in Object(value)),
    hasSignal: waits.length > 0,
    pauseLosers: () => waits.forEach((wait) => wait.loseRace()),
  };
}
