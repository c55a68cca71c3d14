/** Batches the values that a turn or a step writes to one stream (docs/stream-protocol.md). */
import { randomUUID } from "node:crypto";

import { addressText } from "../address.js";
import { decodeLoosely } from "../codec.js";
import { CallboardError, Code, errorFromWire } from "../errors.js";
import type { ActorAddress } from "../invoker.js";
import { writeJson } from "../json/write.js";
import type { CallOutcome } from "../turn/calls.js";
import { Backoff, pause } from "../wire/backoff.js";

/** Writes one part of a stream. The end of its turn or step closes it. */
export interface StreamWriter<Value = unknown> {
  /** True once a caller is known to have stopped the stream. Further values are dropped. */
  readonly stopped: boolean;
  /** Aborted when the stream is stopped, a write fails, or the turn or step is aborted. Pass it to the source of the values. */
  readonly signal: AbortSignal;
  /** Queues a value. Waits only while more than 1 MiB is queued. Rejects with the error of an earlier batch. */
  write(value: Value): Promise<void>;
  /** Waits until the queued values are durable. It does not end the stream. */
  close(): Promise<void>;
}

/** One call of a stream's action `write`. */
export interface StreamWrite {
  readonly target: ActorAddress;
  readonly part: string;
  readonly writer: string;
  readonly sequence: number;
  /** The values, as the text of a JSON array. */
  readonly values: string;
}

/** The turn or step that owns a writer. */
export interface WriterOwner {
  /** True if an idle writer with a `signal` may poll for a stop. A turn's writes restart its timeout, so it must not. */
  readonly polls: boolean;
  /** The promise need not settle once the owner has ended. */
  send(write: StreamWrite): Promise<CallOutcome>;
}

const INTERVAL_MS = 100;
const POLL_MS = 1_000;
const VALUE_BYTES_MAX = 128 * 1_024;
const BATCH_BYTES_MAX = 192 * 1_024;
const QUEUE_BYTES_MAX = 1_024 * 1_024;
const RETRIES_MAX = 5;
const RETRY_MAX_MS = 2_000;

export class BatchingWriter<Value> implements StreamWriter<Value> {
  stopped = false;
  /** True once a call has rejected with the writer's error. */
  hasReported = false;
  readonly #owner: WriterOwner;
  readonly #identity: Pick<StreamWrite, "target" | "part" | "writer">;
  readonly #controller = new AbortController();
  #queue: { readonly text: string; readonly bytes: number }[] = [];
  #queuedBytes = 0;
  #sequence = 0;
  #isSending = false;
  #isClosed = false;
  #isWatched = false;
  #failure: { readonly error: unknown } | undefined;
  /** When the last values were sent, by the monotonic clock. */
  #sentAtMs = -Infinity;
  #cancelTimer: (() => void) | undefined;
  #waiters: (() => void)[] = [];

  constructor(owner: WriterOwner, target: ActorAddress, part: string) {
    this.#owner = owner;
    this.#identity = { target, part, writer: randomUUID() };
  }

  get signal(): AbortSignal {
    if (!this.#isWatched) {
      this.#isWatched = true;
      this.#schedule();
    }
    return this.#controller.signal;
  }

  /** Replaces the part of an earlier attempt, and learns of an early stop. */
  async open(): Promise<void> {
    this.#flush();
    await this.#until(() => !this.#isSending);
  }

  async write(value: Value): Promise<void> {
    this.#check();
    if (this.#isClosed) {
      throw new TypeError(`The writer of ${addressText(this.#identity.target)} is closed. Write before the turn or step ends.`);
    }
    if (this.stopped) {
      return;
    }
    const text = writeJson(value, "value");
    if (text === undefined) {
      throw new TypeError("A stream's value cannot be undefined. Use null.");
    }
    const bytes = Buffer.byteLength(text);
    if (bytes > VALUE_BYTES_MAX) {
      const message = `The value has ${bytes} bytes, but a stream's limit is ${VALUE_BYTES_MAX}. Split it into several values.`;
      throw new CallboardError(Code.INVALID_ARGUMENT, "PAYLOAD_TOO_LARGE", message, { metadata: { limit: String(VALUE_BYTES_MAX), bytes: String(bytes) } });
    }
    // Each value is followed by a comma or a bracket.
    this.#queue.push({ text, bytes: bytes + 1 });
    this.#queuedBytes += bytes + 1;
    if (this.#queue.length === 1 || this.#queuedBytes >= BATCH_BYTES_MAX) {
      this.#schedule();
    }
    await this.#until(() => this.#queuedBytes <= QUEUE_BYTES_MAX);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#schedule();
    await this.#until(() => this.#queue.length === 0 && !this.#isSending);
  }

  /** Aborts `signal`, but lets the owner finish its writes. */
  interrupt(reason: unknown): void {
    this.#controller.abort(reason);
  }

  /** Drops the queued values. All pending and later calls reject with the error. */
  fail(error: unknown): void {
    this.#failure ??= { error };
    this.#drop(error);
  }

  #drop(reason: unknown): void {
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#cancelTimer?.();
    this.#controller.abort(reason);
    this.#wake();
  }

  #check(): void {
    if (this.#failure !== undefined) {
      this.hasReported = true;
      throw this.#failure.error;
    }
  }

  async #until(condition: () => boolean): Promise<void> {
    while (this.#failure === undefined && !condition()) {
      await new Promise<void>((resolve) => this.#waiters.push(resolve));
    }
    this.#check();
  }

  #wake(): void {
    this.#waiters.splice(0).forEach((resolve) => resolve());
  }

  #schedule(): void {
    this.#cancelTimer?.();
    const delayMs = this.#delayMs();
    if (delayMs !== undefined && delayMs > 0) {
      const timer = setTimeout(() => this.#flush(), delayMs);
      this.#cancelTimer = () => clearTimeout(timer);
    } else if (delayMs !== undefined) {
      // Values that arrive together, such as the start of a text and its first token, share a batch.
      const immediate = setImmediate(() => this.#flush());
      this.#cancelTimer = () => clearImmediate(immediate);
    }
  }

  /** Returns the time until the next write, or undefined if none is due. */
  #delayMs(): number | undefined {
    if (this.#isSending || this.stopped || this.#failure !== undefined) {
      return undefined;
    }
    if (this.#queue.length === 0) {
      return this.#isWatched && this.#owner.polls && !this.#isClosed ? POLL_MS : undefined;
    }
    return this.#isClosed || this.#queuedBytes >= BATCH_BYTES_MAX ? 0 : this.#sentAtMs + INTERVAL_MS - performance.now();
  }

  #flush(): void {
    let bytes = 0;
    const overflow = this.#queue.findIndex((value) => (bytes += value.bytes) >= BATCH_BYTES_MAX);
    const batch = this.#queue.splice(0, overflow < 0 ? this.#queue.length : overflow);
    if (batch.length > 0) {
      this.#queuedBytes -= batch.reduce((sum, value) => sum + value.bytes, 0);
      this.#sentAtMs = performance.now();
    }
    this.#isSending = true;
    this.#send({ ...this.#identity, sequence: this.#sequence++, values: `[${batch.map(({ text }) => text).join(",")}]` }).then(
      (stopped) => {
        this.#isSending = false;
        this.stopped = stopped;
        if (stopped) {
          this.#drop(new CallboardError(Code.CANCELLED, "CANCELLED", `A caller has stopped the stream ${addressText(this.#identity.target)}.`));
        }
        this.#schedule();
        this.#wake();
      },
      (error: unknown) => this.fail(error),
    );
  }

  /** Returns true if the stream is stopped. */
  async #send(write: StreamWrite): Promise<boolean> {
    const backoff = new Backoff(INTERVAL_MS, RETRY_MAX_MS);
    for (let retries = 0; ; retries += 1) {
      const outcome = await this.#owner.send(write);
      if (outcome.case === "reply") {
        return (decodeLoosely(outcome.value) as { stopped?: boolean } | undefined)?.stopped === true;
      }
      const error = errorFromWire(outcome.value);
      if (error.retry === "never" || error.reason === "STREAM_INTERRUPTED" || retries === RETRIES_MAX) {
        throw error;
      }
      await pause(error.retryAfterMs + backoff.next(), undefined);
      if (this.#failure !== undefined) {
        throw error;
      }
    }
  }
}
