/** The stream writers of one attempt of a turn or a step. */
import { addressText } from "../address.js";
import type { ActorAddress } from "../invoker.js";
import type { StreamWriter, WriterOwner } from "./writer.js";
import { BatchingWriter } from "./writer.js";

export class StreamWriters {
  readonly #owner: WriterOwner;
  readonly #part: string;
  readonly #writers: { readonly stream: string; readonly writer: BatchingWriter<unknown> }[] = [];

  /** @param part A name that is the same in every attempt. */
  constructor(owner: WriterOwner, part: string) {
    this.#owner = owner;
    this.#part = part;
  }

  async open<Value>(target: ActorAddress): Promise<StreamWriter<Value>> {
    const stream = addressText(target);
    const earlier = this.#writers.filter((other) => other.stream === stream).length;
    const writer = new BatchingWriter(this.#owner, target, earlier === 0 ? this.#part : `${this.#part}#${earlier + 1}`);
    this.#writers.push({ stream, writer });
    await writer.open();
    return writer;
  }

  /** Sends all queued values. Rejects if a value may be missing, unless the attempt's own code has received that error. */
  async close(): Promise<void> {
    await Promise.all(this.#writers.filter(({ writer }) => !writer.hasReported).map(({ writer }) => writer.close()));
  }

  /** Aborts the writers' signals. */
  interrupt(reason: unknown): void {
    this.#writers.forEach(({ writer }) => writer.interrupt(reason));
  }

  /** Drops all queued values. */
  fail(error: unknown): void {
    this.#writers.forEach(({ writer }) => writer.fail(error));
  }
}
