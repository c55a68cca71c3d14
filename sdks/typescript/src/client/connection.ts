/**
 * One `InvokeStream` on its own connection. Calls made in the same event loop iteration are sent in one message, which
 * makes many small calls cheap.
 */
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { Client as Channel, ClientDuplexStream, ServiceError } from "@grpc/grpc-js";

import { CallboardError, Code, errorFromWire } from "../errors.js";
import type { InvokeRequest, InvokeStreamResponse } from "../gen/callboard/gateway/v1/gateway_pb.js";
import {
  GatewayService,
  InvokeStreamRequestSchema,
  InvokeStreamResponseSchema,
} from "../gen/callboard/gateway/v1/gateway_pb.js";
import type { ChannelFactory } from "../wire/channel-factory.js";
import { BatchWriter } from "../wire/batch.js";
import { expectConnection } from "../wire/channel.js";
import { connectivityState } from "../wire/grpc.js";
import { connectionLost, errorFromStatus, tooLarge, GRPC_ERROR, UNAUTHENTICATED } from "./status.js";
import type { AttemptResult } from "./transport.js";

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

/** The settings and callbacks of a connection. */
export interface ConnectionOptions {
  /** See `ChannelFactory.open`. */
  readonly failover: boolean;
  /** True to report every status of the stream as a lost connection, so that its calls are retried elsewhere. */
  readonly isDirect: boolean;
  /** Called for each message, after its replies were delivered. */
  received(response: InvokeStreamResponse): void;
  /** Called once when the stream ends, before its attempts fail. */
  ended(): void;
}

/** One `InvokeStream` and the attempts in flight on it. */
export class Connection {
  broken = false;
  readonly #server: string;
  readonly #options: ConnectionOptions;
  readonly #channel: Channel;
  readonly #stream: ClientDuplexStream<Buffer, Buffer>;
  readonly #writer: BatchWriter;
  readonly #waiting = new Map<bigint, Done>();
  #next = 0n;
  /** True once the node has accepted the stream. */
  #accepted = false;
  #isCancelled = false;

  constructor(address: string, access: ChannelFactory, options: ConnectionOptions) {
    this.#options = options;
    this.#server = address;
    this.#channel = access.open(address, options.failover);
    expectConnection(this.#channel, (error) => this.close(connectionLost(this.#server, error)));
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

  /** The number of attempts in flight. */
  get inFlight(): number {
    return this.#waiting.size;
  }

  /** Adds fields other than calls to the next message. */
  request(fields: { wantRoutes?: boolean; wantIdentity?: boolean; cancels?: bigint[] }): void {
    this.#writer.push(toBinary(InvokeStreamRequestSchema, create(InvokeStreamRequestSchema, fields)));
  }

  /** Calls `listener` when the established connection receives GOAWAY or closes. gRPC shows both as a change of state. */
  onGoAway(listener: () => void): void {
    const channel = this.#channel.getChannel();
    if (channel.getConnectivityState(false) === connectivityState.READY) {
      // The listener may close the channel, which must not happen in the middle of gRPC's state change.
      channel.watchConnectivityState(connectivityState.READY, Infinity, () => queueMicrotask(listener));
    } else {
      listener();
    }
  }

  attempt(call: InvokeRequest, done: Done): () => void {
    this.#next += 1n;
    const streamId = this.#next;
    const message = toBinary(InvokeStreamRequestSchema, {
      $typeName: "callboard.gateway.v1.InvokeStreamRequest",
      calls: [{ $typeName: "callboard.gateway.v1.StreamCall", streamId, call }],
      cancels: [],
      wantRoutes: false,
      wantIdentity: false,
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
    return isLost || this.#options.isDirect ? connectionLost(this.#server, error) : explained;
  }

  /** Ends the stream. Its attempts fail with `error`, or else with CLIENT_CLOSED. */
  close(error?: CallboardError): void {
    if (!this.#isCancelled) {
      this.#isCancelled = true;
      this.#break(error ?? new CallboardError(Code.CANCELLED, "CLIENT_CLOSED", "The client was closed."));
      this.#stream.cancel();
    }
  }

  #cancel(streamId: bigint): void {
    if (this.#waiting.delete(streamId)) {
      this.request({ cancels: [streamId] });
    }
  }

  #receive(message: Buffer): void {
    try {
      const response = fromBinary(InvokeStreamResponseSchema, message);
      for (const { streamId, outcome } of response.replies) {
        const settle = this.#waiting.get(streamId);
        if (settle !== undefined && outcome.case !== undefined) {
          this.#waiting.delete(streamId);
          settle(outcome.case === "response" ? outcome : { case: "error", value: errorFromWire(outcome.value) });
        }
      }
      if (!this.broken) {
        this.#options.received(response);
      }
    } catch (error) {
      this.close(connectionLost(this.#server, error as Error));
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
    this.#options.ended();
    waiting.forEach((done) => done({ case: "error", value: error }));
  }
}
