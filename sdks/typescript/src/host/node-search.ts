/**
 * Decides when a host opens another connection through a load balancer, to find a node that it has no session with. It
 * does no I/O.
 *
 * A *route* identifies a connection. It is an address, or `ADDRESS#NUMBER` for a *probe*: an additional connection that is
 * tried only once.
 */

/** The average time between ticks. */
export const TICK_MS = 200;
/** The number of attempts per node before the backoff begins. A balancer that picks at random needs several. */
const FAST_ATTEMPTS_PER_NODE = 6;
const INTERVAL_TICKS_MAX = 25;

/** Returns the address that a route connects to. */
export function addressOf(route: string): string {
  return route.replace(/#\d+$/, "");
}

/** Starts one probe at a time, with backoff. */
export class NodeSearch {
  /** The probe that is connecting. */
  probe: string | undefined;
  /** The routes that led to a node which had a session already. They are not used until the next attempt. */
  readonly duplicates = new Set<string>();
  #probes = 0;
  #attempts = 0;
  #interval = 0;
  #waited = 0;

  /** Makes the next attempt if it is due. */
  tick(balancers: readonly string[], nodes: number): void {
    this.#waited += 1;
    if (this.probe !== undefined || this.#waited < this.#interval) {
      return;
    }
    this.#attempts += 1;
    this.#interval = this.#attempts < nodes * FAST_ATTEMPTS_PER_NODE ? 1 : Math.min(this.#interval * 2, INTERVAL_TICKS_MAX);
    this.#waited = 0;
    this.duplicates.clear();
    if (balancers.length > 0) {
      this.#probes += 1;
      this.probe = `${balancers[this.#probes % balancers.length]}#${this.#probes}`;
    }
  }

  /** Records that a route has received a Welcome, or has failed. */
  finished(route: string): void {
    if (this.probe === route) {
      this.probe = undefined;
    }
  }

  /** Makes the next attempts fast again. */
  resetBackoff(): void {
    this.#attempts = 0;
    this.#interval = 0;
  }
}
