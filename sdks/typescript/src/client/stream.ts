/**
 * The stream transport: all attempts share one `InvokeStream`. Calls made in the same event loop iteration are sent in
 * one message, which makes many small calls cheap.
 *
 * When the stream breaks, its attempts fail, and the next attempt opens a new stream, to another node if there is one.
 * If the client fails over because a node rejects new calls, the old stream stays open for the calls that the node has
 * already accepted.
 */
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import type { Client as Channel, ClientDuplexStream, ServiceError } from "@grpc/grpc-js";

import { CallboardError, Code, errorFromWire } from "../errors.js";
import type { InvokeRequest } from "../gen/callboard/gateway/v1/gateway_pb.js";
import {
  GatewayService,
  InvokeStreamRequestSchema,
  InvokeStreamResponseSchema,
} from "../gen/callboard/gateway/v1/gateway_pb.js";
import type { ChannelFactory } from "../wire/channel-factory.js";
import { BatchWriter } from "../wire/batch.js";
import { CONNECT_TIMEOUT_MS } from "../wire/channel.js";
import { Nodes } from "./nodes.js";
import { connectionLost, errorFromStatus, tooLarge, GRPC_ERROR, UNAUTHENTICATED } from "./status.js";
import type { AttemptResult, Transport } from "./transport.js";

const STREAM_PATH = `/${GatewayService.typeName}/${GatewayService.method.invokeStream.name}`;

/** The maximum number of calls in flight on one stream. */
const IN_FLIGHT_MAX = 65_536;

/** Status codes that proxies and runtimes use to end streams. They are treated as a lost connection. */
const LOST_CODES: ReadonlySet<number> = new Set([
  Code.CANCELLED,
  Code.UNKNOWN,
  Code.RESOURCE_EXHAUSTED,
  Code.ABORTED,
  Code.OUT_OF_RANGE,
  Code.INTERNAL,
]);

type Done = (end: AttemptResult) => void;

/** Sends all attempts over one stream. */
export class StreamTransport implements Transport {
  readonly #nodes: Nodes<Connection>;
  #closed = false;

  constructor(access: ChannelFactory) {
    this.#nodes = new Nodes(access.addresses, (address, failover) => new Connection(address, access, failover));
  }

  attempt(request: InvokeRequest, done: Done): () => void {
    if (this.#closed) {
      const error = new CallboardError(Code.CANCELLED, "CLIENT_CLOSED", "The client was closed.");
      setImmediate(() => done({ case: "error", value: error }));
      return () => undefined;
    }
    const { address } = this.#nodes;
    const ended: Done = (end) => {
      if (end.case === "error") {
        this.#nodes.failed(address, end.value);
      }
      done(end);
    };
    let connection: Connection;
    try {
      connection = this.#nodes.connection(({ broken }) => !broken);
    } catch (error) {
      // gRPC cannot parse this address. Report a lost connection, so that the next address is tried.
      setImmediate(() => ended({ case: "error", value: connectionLost(address, error as Error) }));
      return () => undefined;
    }
    return connection.attempt(request, ended);
  }

  close(): void {
    this.#closed = true;
    for (const connection of this.#nodes.opened) {
      connection.close();
    }
  }
}

/** One `InvokeStream` and the attempts in flight on it. */
class Connection {
  broken = false;
  readonly #server: string;
  readonly #channel: Channel;
  readonly #stream: ClientDuplexStream<Buffer, Buffer>;
  readonly #writer: BatchWriter;
  readonly #waiting = new Map<bigint, Done>();
  #next = 0n;
  /** True once the node has accepted the stream. */
  #accepted = false;

  constructor(address: string, access: ChannelFactory, failover: boolean) {
    this.#server = address;
    this.#channel = access.open(address, failover);
    this.#channel.waitForReady(Date.now() + CONNECT_TIMEOUT_MS, (error) => {
      if (error !== undefined) {
        this.#break(connectionLost(this.#server, error));
        this.#stream.cancel();
      }
    });
    this.#stream = this.#channel.makeBidiStreamRequest(
      STREAM_PATH,
      (message: Buffer) => message,
      (message: Buffer) => message,
    );
    this.#writer = new BatchWriter(this.#stream);
    this.#stream.once("metadata", () => {
      this.#accepted = true;
    });
    this.#stream.on("data", (message: Buffer) => this.#receive(message));
    this.#stream.on("error", (error: ServiceError) => this.#break(this.#explain(error)));
    this.#stream.on("end", () => this.#break(connectionLost(this.#server)));
  }

  attempt(call: InvokeRequest, done: Done): () => void {
    this.#next += 1n;
    const streamId = this.#next;
    const message = toBinary(InvokeStreamRequestSchema, {
      $typeName: "callboard.gateway.v1.InvokeStreamRequest",
      calls: [{ $typeName: "callboard.gateway.v1.StreamCall", streamId, call }],
      cancels: [],
    });
    const refusal = this.#refusal(message.length);
    if (refusal !== undefined) {
      setImmediate(() => done({ case: "error", value: refusal }));
      return () => undefined;
    }
    this.#waiting.set(streamId, done);
    this.#writer.push(message);
    return () => this.#cancel(streamId);
  }

  /** Returns an error if the call exceeds a limit. Sending such a call would break the stream for all other calls. */
  #refusal(bytes: number): CallboardError | undefined {
    const large = tooLarge(bytes, this.#writer.maxBytes);
    if (large !== undefined) {
      return large;
    }
    if (this.#waiting.size >= IN_FLIGHT_MAX) {
      return new CallboardError(
        Code.RESOURCE_EXHAUSTED,
        "TOO_MANY_CALLS",
        `This client has ${IN_FLIGHT_MAX} calls in flight. The call was not sent; wait for some of them to complete.`,
        { retry: "safe", metadata: { limit: String(IN_FLIGHT_MAX) } },
      );
    }
    return undefined;
  }

  #explain(error: ServiceError): CallboardError {
    const explained = errorFromStatus(error, this.#server);
    const hasReason = explained.reason !== GRPC_ERROR && explained.reason !== "CANCELLED";
    const isLost = (!hasReason && LOST_CODES.has(error.code)) || (this.#accepted && explained.reason === UNAUTHENTICATED);
    return isLost ? connectionLost(this.#server, error) : explained;
  }

  close(): void {
    this.#break(new CallboardError(Code.CANCELLED, "CLIENT_CLOSED", "The client was closed."));
    this.#stream.cancel();
  }

  #cancel(streamId: bigint): void {
    if (this.#waiting.delete(streamId)) {
      this.#writer.push(
        toBinary(InvokeStreamRequestSchema, {
          $typeName: "callboard.gateway.v1.InvokeStreamRequest",
          calls: [],
          cancels: [streamId],
        }),
      );
    }
  }

  #receive(message: Buffer): void {
    try {
      for (const { streamId, outcome } of fromBinary(InvokeStreamResponseSchema, message).replies) {
        const done = this.#waiting.get(streamId);
        if (done !== undefined && outcome.case !== undefined) {
          this.#waiting.delete(streamId);
          done(outcome.case === "response" ? outcome : { case: "error", value: errorFromWire(outcome.value) });
        }
      }
    } catch (error) {
      this.#break(connectionLost(this.#server, error as Error));
      this.#stream.cancel();
    }
  }

  #break(error: CallboardError): void {
    if (this.broken) {
      return;
    }
    this.broken = true;
    this.#writer.close();
    this.#channel.close();
    const waiting = [...this.#waiting.values()];
    this.#waiting.clear();
    waiting.forEach((done) => done({ case: "error", value: error }));
  }
}
