/**
 * Sends frames in batches. Frames that are queued in one event loop iteration, or during backpressure, go out as one
 * stream message.
 *
 * Each frame is encoded once, as a message that contains only that frame. A batch is the concatenation of these
 * messages, which protobuf parses as one message with all the frames.
 */

import { MESSAGE_BYTES_MAX } from "./channel.js";

/** The part of a gRPC stream that a batch is written to. */
export interface FrameSink {
  write(message: Buffer): boolean;
  once(event: "drain", listener: () => void): unknown;
}

/** Collects encoded messages and writes them together. */
export class BatchWriter {
  /** Largest stream message in bytes. */
  maxBytes = MESSAGE_BYTES_MAX;

  readonly #sink: FrameSink;
  readonly #beforeFlush: (() => void) | undefined;
  #waiting: Uint8Array[] = [];
  #scheduled = false;
  #collecting = false;
  #congested = false;
  #closed = false;

  constructor(sink: FrameSink, beforeFlush?: () => void) {
    this.#sink = sink;
    this.#beforeFlush = beforeFlush;
  }

  /** Queues an encoded message. It is sent at the end of this event loop iteration. */
  push(message: Uint8Array): void {
    this.#waiting.push(message);
    if (!this.#collecting) {
      this.schedule();
    }
  }

  /** Runs `work` and sends its messages at once, unless a flush is scheduled anyway. */
  flushAfter(work: () => void): void {
    this.#collecting = true;
    try {
      work();
    } finally {
      this.#collecting = false;
    }
    if (!this.#scheduled) {
      this.flush();
    }
  }

  /** Schedules a flush at the end of this event loop iteration. */
  schedule(): void {
    if (!this.#scheduled && !this.#closed) {
      this.#scheduled = true;
      setImmediate(() => {
        this.#scheduled = false;
        this.#beforeFlush?.();
        this.flush();
      });
    }
  }

  /** Writes the queued messages. During backpressure, they stay queued until the stream drains. */
  flush(): void {
    while (this.#waiting.length > 0 && !this.#congested && !this.#closed) {
      const batch = this.#take();
      if (!this.#sink.write(batch)) {
        this.#congested = true;
        this.#sink.once("drain", () => {
          this.#congested = false;
          this.flush();
        });
      }
    }
  }

  /** Writes all queued messages, ignoring backpressure. Call it before closing the stream. */
  flushAll(): void {
    while (this.#waiting.length > 0 && !this.#closed) {
      this.#sink.write(this.#take());
    }
  }

  /** Drops the queued messages and stops writing. */
  close(): void {
    this.#closed = true;
    this.#waiting = [];
  }

  #take(): Buffer {
    const waiting = this.#waiting;
    let bytes = waiting[0]?.length ?? 0;
    let count = 1;
    for (; count < waiting.length; count += 1) {
      const nextBytes = (waiting[count] as Uint8Array).length;
      if (bytes + nextBytes > this.maxBytes) {
        break;
      }
      bytes += nextBytes;
    }
    if (count === waiting.length) {
      this.#waiting = [];
      return count === 1 && Buffer.isBuffer(waiting[0]) ? waiting[0] : Buffer.concat(waiting, bytes);
    }
    return Buffer.concat(waiting.splice(0, count), bytes);
  }
}
