/**
 * Buffers the messages of a gRPC stream ahead of its reader. When a call fails, both grpc-js and Node's stream iterator
 * drop unread messages. Without this buffer, a slow reader would get the error instead of the last messages.
 */
import type { DescMessage, Message, MessageShape } from "@bufbuild/protobuf";
import { fromBinary } from "@bufbuild/protobuf";
import type { ClientReadableStream } from "@grpc/grpc-js";

/** The buffer's capacity. When it is full, flow control slows the server down. */
const AHEAD_BYTES_MAX = 4 * 1024 * 1024;
/** The estimated memory overhead of a message, in addition to its encoded size. */
const MESSAGE_COST = 256;

const sizes = new WeakMap<Message, number>();

/** Returns a message decoder that also records each message's size for `ReadAhead`. */
export function decoderOf<O extends DescMessage>(schema: O): (bytes: Buffer) => MessageShape<O> {
  return (bytes) => {
    const message = fromBinary(schema, bytes);
    sizes.set(message, bytes.length);
    return message;
  };
}

function costOf(message: Message): number {
  return (sizes.get(message) ?? 0) + MESSAGE_COST;
}

/**
 * Buffers a stream whose messages are decoded by `decoderOf`. Delivers all buffered messages before the stream's error.
 */
export class ReadAhead<T extends Message> {
  readonly #stream: ClientReadableStream<T>;
  readonly #taken: T[] = [];
  #bytes = 0;
  #over = false;
  #failure: unknown;
  #wake = (): void => undefined;

  constructor(stream: ClientReadableStream<T>) {
    this.#stream = stream;
    stream.on("readable", () => {
      this.#take();
      this.#wake();
    });
    stream.on("error", (error) => this.end(error));
    // A failed stream emits "error" before "status", so any error has been recorded by this point.
    stream.on("status", () => this.end());
  }

  /**
   * Returns the next message, or undefined if the stream ended normally.
   *
   * @throws the stream's error, after all buffered messages have been returned.
   */
  async next(): Promise<T | undefined> {
    for (;;) {
      this.#take();
      const message = this.#taken.shift();
      if (message !== undefined) {
        this.#bytes -= costOf(message);
        return message;
      }
      if (this.#failure !== undefined) {
        throw this.#failure;
      }
      if (this.#over) {
        return undefined;
      }
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }

  /** Marks the stream as ended, optionally with an error. */
  end(failure?: unknown): void {
    this.#failure ??= failure;
    this.#over = true;
    this.#wake();
  }

  #take(): void {
    while (this.#bytes < AHEAD_BYTES_MAX) {
      const message = this.#stream.read() as T | null;
      if (message === null) {
        return;
      }
      this.#taken.push(message);
      this.#bytes += costOf(message);
    }
  }
}
