/** Makes plain gRPC calls to any service, using its descriptor from a generated `_pb` module. */
import type { DescMessage, DescMethod, DescService, Message, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { create, toBinary } from "@bufbuild/protobuf";
import type { Client as Channel, ServiceError } from "@grpc/grpc-js";

import { onAbort } from "../abort.js";
import type { Duration } from "../duration.js";
import { toMillis } from "../duration.js";
import { CallboardError, Code } from "../errors.js";
import { withActiveTrace } from "../telemetry.js";
import { ChannelFactory } from "../wire/channel-factory.js";
import { Metadata } from "../wire/grpc.js";
import type { ClientOptions } from "./client.js";
import { DEFAULT_TIMEOUT } from "./client.js";
import { Nodes } from "./nodes.js";
import { decoderOf, ReadAhead } from "./read-ahead.js";
import { CONNECTION_LOST, errorFromStatus } from "./status.js";

/** Settings of a `ServiceClient`. They are the same as for `connect`, except for `transport`. */
export type ServiceClientOptions = Omit<ClientOptions, "transport">;

/** Settings of one gRPC call. */
export interface RpcOptions {
  /** The actor's key, if no field of the request contains it. */
  readonly key?: string;
  /** The call's timeout. Default: the client's timeout for a unary call, and none for a stream. */
  readonly timeout?: Duration;
  /** Additional request headers. */
  readonly metadata?: Readonly<Record<string, string>>;
  /** A signal that cancels the call. */
  readonly signal?: AbortSignal;
}

type StubMethod<M> = M extends { input: infer I extends DescMessage; output: infer O extends DescMessage }
  ? (
      request: MessageInitShape<I>,
      options?: RpcOptions,
    ) => M extends { methodKind: "unary" } ? Promise<MessageShape<O>> : AsyncIterableIterator<MessageShape<O>>
  : never;

/** The unary and server-streaming methods of a service. They fail with `CallboardError`. */
export type Stub<S extends DescService> = {
  readonly [K in keyof S["method"] as S["method"][K] extends { methodKind: "unary" | "server_streaming" }
    ? K
    : never]: StubMethod<S["method"][K]>;
};

/**
 * Calls `package.Service/Method` on a node or on any other gRPC server. Calls are not retried. If a node is
 * unavailable, the next call goes to another node.
 */
export class ServiceClient {
  readonly #options: ServiceClientOptions;
  readonly #access: ChannelFactory;
  readonly #nodes: Nodes<Channel>;
  readonly #closed = new AbortController();

  /** @throws TypeError if the settings are invalid. */
  constructor(options: ServiceClientOptions = {}) {
    this.#options = options;
    this.#access = new ChannelFactory(options);
    this.#nodes = new Nodes(this.#access.addresses, (address, failover) => this.#access.open(address, failover));
  }

  /**
   * Returns a stub with the methods of a service. A stream starts when it is first read, and leaving its loop cancels
   * it.
   */
  stub<S extends DescService>(service: S): Stub<S> {
    const stub: Record<string, (request: Message, options?: RpcOptions) => unknown> = {};
    for (const method of service.methods) {
      if (method.methodKind === "unary") {
        stub[method.localName] = (request, options = {}) => this.#unary(method, request, options);
      } else if (method.methodKind === "server_streaming") {
        stub[method.localName] = (request, options = {}) => this.#replies(method, request, options);
      }
    }
    return stub as unknown as Stub<S>;
  }

  /** Cancels pending calls and closes the connections. */
  close(): void {
    this.#closed.abort();
    for (const channel of this.#nodes.opened) {
      channel.close();
    }
  }

  /** Makes a unary call. On the wire, it is the same as a stream of one message. */
  async #unary(method: DescMethod, request: Message, options: RpcOptions): Promise<Message> {
    const timeout = options.timeout ?? this.#options.timeout ?? DEFAULT_TIMEOUT;
    const replies = this.#replies(method, request, { ...options, timeout });
    const [first, second] = [await replies.next(), await replies.next()];
    if (first.done === true || second.done !== true) {
      await replies.return();
      const text = `${method.name} is unary, but the server did not return exactly one message. Regenerate the client from the server's proto.`;
      throw new CallboardError(Code.UNIMPLEMENTED, "NOT_UNARY", text);
    }
    return first.value;
  }

  async *#replies(method: DescMethod, request: Message, options: RpcOptions): AsyncGenerator<Message, void> {
    const signals = [this.#closed.signal, options.signal];
    if (signals.some((signal) => signal?.aborted)) {
      throw new CallboardError(Code.CANCELLED, "CANCELLED", "The call was not sent: the client was closed or the signal was aborted.");
    }
    const { address } = this.#nodes;
    const channel = this.#nodes.connection();
    const call = channel.makeServerStreamRequest(
      `/${method.parent.typeName}/${method.name}`,
      (bytes: Buffer) => bytes,
      decoderOf(method.output),
      Buffer.from(toBinary(method.input, create(method.input, request))),
      this.#headers(options),
      options.timeout === undefined ? {} : { deadline: Date.now() + toMillis(options.timeout) },
    );
    const listeners = signals.map((signal) => onAbort(signal, () => call.cancel()));
    const replies = new ReadAhead(call);
    const failed = (status: ServiceError): never => {
      const error = errorFromStatus(status, address);
      this.#nodes.failed(address, error);
      // Discard the channel, so that the next channel reloads the certificate files.
      if (error.reason === CONNECTION_LOST && this.#access.reloadsCertificates && this.#nodes.forget(address, channel)) {
        channel.close();
      }
      throw error;
    };
    try {
      for (let reply; (reply = await replies.next().catch(failed)) !== undefined; ) {
        if (signals.some((signal) => signal?.aborted)) {
          throw new CallboardError(Code.CANCELLED, "CANCELLED", "The call was cancelled: the client was closed or the signal was aborted.");
        }
        yield reply;
      }
    } finally {
      listeners.forEach((remove) => remove());
      call.cancel();
    }
  }

  #headers({ key, metadata }: RpcOptions): Metadata {
    const headers = new Metadata();
    headers.set("callboard-system", percentEncoded(this.#options.system ?? "default"));
    Object.entries(withActiveTrace({ ...this.#options.metadata, ...metadata })).forEach(([name, value]) => headers.set(name, value));
    if (key !== undefined) {
      headers.set("callboard-actor-key", percentEncoded(key));
    }
    return headers;
  }
}

/** Percent-encodes a header value, because gRPC headers allow only ASCII. */
function percentEncoded(text: string): string {
  return text.replace(/[^!-~]+|%/g, encodeURIComponent);
}
