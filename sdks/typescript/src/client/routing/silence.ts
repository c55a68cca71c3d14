/** Detects a node that has stopped responding, sooner than the connection's keepalive would. */

/** How long a stream may be silent while a reply is due, before the node is probed. */
const SILENCE_MS = 1_000;
/** How long the node has to respond to a probe. */
const PROBE_TIMEOUT_MS = 3_000;
/** A timer that is this late shows that the client was paused, and may not have read the response yet. */
const PAUSE_MS = 250;

/** Watches one stream. */
export class SilenceMonitor {
  readonly #probe: () => void;
  readonly #onSilent: () => void;
  /** Since when a message has been due. Cancelling a call does not reset it, or short timeouts would hide a dead node. */
  #sinceMs: number | undefined;
  #timer: NodeJS.Timeout | undefined;
  #isProbing = false;

  constructor(probe: () => void, onSilent: () => void) {
    this.#probe = probe;
    this.#onSilent = onSilent;
  }

  /** Records that a reply is due. */
  expect(): void {
    this.#sinceMs ??= performance.now();
    this.#timer ??= setTimeout(() => this.#check(), SILENCE_MS).unref();
  }

  /** Records that a message has arrived. */
  received(): void {
    this.#sinceMs = undefined;
    if (this.#isProbing) {
      this.stop();
    }
  }

  /** Stops the timer until the next `expect`. */
  stop(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#isProbing = false;
  }

  #check(): void {
    if (this.#sinceMs === undefined) {
      return this.stop();
    }
    const now = performance.now();
    const leftMs = this.#sinceMs + SILENCE_MS - now;
    if (leftMs > 0) {
      this.#timer = setTimeout(() => this.#check(), leftMs).unref();
      return;
    }
    // Only one pause is excused, so that a client that is always busy still notices a dead node.
    const pausedAfterMs = this.#isProbing ? Infinity : now + PROBE_TIMEOUT_MS + PAUSE_MS;
    const expired = (): void => (performance.now() > pausedAfterMs ? this.#check() : this.#onSilent());
    this.#isProbing = true;
    this.#timer = setTimeout(expired, PROBE_TIMEOUT_MS).unref();
    this.#probe();
  }
}
