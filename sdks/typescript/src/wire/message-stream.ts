/**
 * A bidirectional gRPC stream of encoded messages, with little overhead per message.
 *
 * grpc-js passes each message through an object stream, interceptors, asynchronous filters and a retry buffer, which
 * costs more than a turn. Once the server has responded, this class therefore reads and writes messages on the HTTP/2
 * stream itself. grpc-js still handles name resolution, proxies, TLS, tokens, keepalive, cancellation and the status.
 *
 * grpc-js has no public way to get the HTTP/2 stream. If a version keeps it elsewhere, all messages go through grpc-js.
 */
import { Duplex } from "node:stream";

import type { ClientDuplexStream } from "@grpc/grpc-js";

import type { FrameSink } from "./batch.js";

/** A gRPC message starts with a compression flag and a 32-bit length. */
const HEADER_BYTES = 5;
const CALL_LAYERS_MAX = 16;

/** The private fields through which each layer of a grpc-js call refers to the next. */
interface CallLayer {
  readonly call?: CallLayer;
  readonly nextCall?: CallLayer;
  readonly child?: CallLayer;
  readonly underlyingCalls?: readonly CallLayer[];
  readonly http2Stream?: unknown;
}

/** Sends and receives the messages of one call. Use the call itself to end it and to get its status. */
export class MessageStream implements FrameSink {
  readonly #call: ClientDuplexStream<Buffer, Buffer>;
  readonly #receive: (message: Buffer) => void;
  #http2: Duplex | undefined;
  #writesThroughGrpc = 0;
  /** The chunks of an incomplete message. */
  #chunks: Buffer[] = [];
  #missingBytes = 0;

  constructor(call: ClientDuplexStream<Buffer, Buffer>, receive: (message: Buffer) => void) {
    this.#call = call;
    this.#receive = receive;
    call.on("data", receive);
    call.once("metadata", () => this.#takeOver());
  }

  /** True if messages bypass grpc-js. */
  get isDirect(): boolean {
    return this.#http2 !== undefined;
  }

  write(message: Buffer): boolean {
    if (this.#http2 === undefined) {
      this.#writesThroughGrpc += 1;
      return this.#call.write(message);
    }
    const framed = Buffer.allocUnsafe(HEADER_BYTES + message.length);
    framed[0] = 0;
    framed.writeUInt32BE(message.length, 1);
    framed.set(message, HEADER_BYTES);
    // If the stream has ended, the call is about to report its status.
    return !this.#http2.writable || this.#http2.write(framed);
  }

  once(event: "drain", listener: () => void): void {
    (this.#http2 ?? this.#call).once(event, listener);
  }

  #takeOver(): void {
    const http2 = http2StreamOf(this.#call as CallLayer);
    // grpc-js sends the first message with the request. It may still hold later ones, which must not be overtaken.
    if (http2?.listenerCount("data") !== 1 || http2.readableDidRead || this.#writesThroughGrpc > 1) {
      return;
    }
    const grpcListener = http2.listeners("data")[0] as (chunk: Buffer) => void;
    const listener = (chunk: Buffer): void => {
      const rest = this.#read(chunk);
      if (rest !== undefined) {
        http2.on("data", grpcListener).off("data", listener);
        grpcListener(rest);
      }
    };
    http2.on("data", listener).off("data", grpcListener);
    this.#http2 = http2;
  }

  /** Delivers the complete messages. Returns the rest if it needs grpc-js: compressed data, or a proxy's error page. */
  #read(chunk: Buffer): Buffer | undefined {
    let bytes = chunk;
    if (this.#missingBytes > 0) {
      this.#chunks.push(chunk);
      this.#missingBytes -= chunk.length;
      if (this.#missingBytes > 0) {
        return undefined;
      }
      bytes = Buffer.concat(this.#chunks);
      this.#chunks = [];
    }
    for (let start = 0; start < bytes.length; ) {
      if (bytes[start] !== 0) {
        return bytes.subarray(start);
      }
      const body = start + HEADER_BYTES;
      const end = body > bytes.length ? body : body + bytes.readUInt32BE(start + 1);
      if (end > bytes.length) {
        this.#chunks.push(bytes.subarray(start));
        this.#missingBytes = end - bytes.length;
        break;
      }
      this.#receive(bytes.subarray(body, end));
      start = end;
    }
    return undefined;
  }
}

function http2StreamOf(call: CallLayer): Duplex | undefined {
  let layer: CallLayer | undefined = call;
  for (let depth = 0; layer && depth < CALL_LAYERS_MAX; depth += 1) {
    if (layer.http2Stream instanceof Duplex) {
      return layer.http2Stream;
    }
    layer = layer.call ?? layer.nextCall ?? layer.child ?? (layer.underlyingCalls?.length === 1 ? layer.underlyingCalls[0] : undefined);
  }
  return undefined;
}
