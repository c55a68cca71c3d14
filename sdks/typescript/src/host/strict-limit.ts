/** Enforces a host's concurrency limit across the sessions whose Welcome has `strictLimit`. */
export class StrictLimit {
  /** The maximum number of queued and running turns. */
  readonly turnsMax: number;
  /** The unfinished turns of each session. */
  readonly sessions = new Set<{ readonly size: number }>();
  #wasFull = false;

  constructor(turnsMax: number) {
    this.turnsMax = turnsMax;
  }

  /** Returns false if the next run must be declined. */
  admit(): boolean {
    const isFull = [...this.sessions].reduce((sum, turns) => sum + turns.size, 0) >= this.turnsMax;
    // The node whose turn has just ended is always the first to send another. Decline one more run after being full,
    // so that the other nodes get the same chance.
    const admitted = !isFull && !this.#wasFull;
    this.#wasFull = isFull;
    return admitted;
  }
}
