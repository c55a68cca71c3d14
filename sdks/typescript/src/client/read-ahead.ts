/**
 * Takes the messages of a stream before its reader asks for them. When a call fails, grpc-js drops those that nobody has taken
 * yet, and Node's own iterator those that wait in it: a slow reader would get the error in place of its last messages.
 */
import type { DescMessage, Message, MessageShape } from "@bufbuild/protobuf";
import { fromBinary } from "@bufbuild/protobuf";
import type { ClientReadableStream } from "@grpc/grpc-js";

/** A reader that is further behind holds the server back. */
const AHEAD_BYTES_MAX = 4 * 1024 * 1024;
/** What a message takes in memory beside its bytes. */
const MESSAGE_COST = 256;

const sizes = new WeakMap<Message, number>();

/** Decodes the messages of a stream that may be read ahead. */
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

/** The messages of a stream with a `decoderOf`, and then its end. */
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
    // The status follows the error, if there is one.
    stream.on("status", () => this.end());
  }

  /**
   * The next message; undefined at a good end.
   *
   * @throws what the stream failed with, after its messages.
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

  /** Waits for no more messages. */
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
