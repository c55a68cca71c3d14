/** Counts the readers of a wait for a signal, so that a wait without any can be paused. */

/** An arrow function without calls and assignments, such as `() => true` or `(value) => ({ value })`, without its strings. */
const PURE_FUNCTION = /^\(?[\w$\s,{}]*\)?\s*=>\s*\(?(?![^]*\b(?:new|delete|await|throw)\b)[\w$\s,.:;!?{}[\]]*\)?$/;
const STRING = /"[^"\\]*"|'[^'\\]*'/g;

export class SignalWait {
  /** The operation's name. */
  readonly name: string;
  readonly signal: string;
  isPaused = false;
  hasEnded = false;
  readonly #sendPause: (isPaused: boolean) => void;
  /** True once the function has awaited the wait, or has given it a callback with an effect. Such a reader never leaves. */
  #isAwaited = false;
  #openRaces = 0;
  #endedRaces = 0;
  #hasLost = false;

  constructor(name: string, signal: string, sendPause: (isPaused: boolean) => void) {
    this.name = name;
    this.signal = signal;
    this.#sendPause = sendPause;
  }

  get hasReader(): boolean {
    return this.#isAwaited || this.#openRaces > 0;
  }

  /** True if the wait has lost a race, and nothing has read it since. */
  get isDropped(): boolean {
    return this.#hasLost && !this.hasReader;
  }

  read(): void {
    this.#isAwaited = true;
    this.#setPaused(false);
  }

  enterRace(): void {
    this.#openRaces += 1;
    this.#setPaused(false);
  }

  /** `isPoll` is true if the race has ended at once with a plain value. */
  leaveRace(isPoll: boolean): void {
    this.#openRaces -= 1;
    this.#hasLost = !this.hasEnded;
    this.#endedRaces += 1;
    // If a loop paused the same wait in each round, quick steps would win every race.
    if (this.#endedRaces === 1 && !isPoll) {
      this.pauseIfDropped();
    }
  }

  pauseIfDropped(): void {
    this.#setPaused(this.isDropped);
  }

  #setPaused(isPaused: boolean): void {
    if (isPaused !== this.isPaused && !this.hasEnded) {
      this.isPaused = isPaused;
      this.#sendPause(isPaused);
    }
  }
}

/** A promise that notices its readers. `await` calls `then` only for a subclass. */
export class SignalPromise<T> extends Promise<T> {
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
    // Any other callback may have an effect, such as setting a flag, and so needs its signal even after a lost race.
    if (!onError && PURE_FUNCTION.test(String(onValue).replace(STRING, ""))) {
      return new SignalPromise(derived, this.wait);
    }
    this.wait.read();
    return derived;
  }
}
