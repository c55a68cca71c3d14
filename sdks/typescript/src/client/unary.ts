/**
 * The unary transport: each attempt is a separate gRPC call. It is slower than the stream transport, but works through
 * every proxy. Requests other than ordinary actor calls always use this transport.
 */
import type { DescMessage, DescMethodUnary, MessageShape } from "@bufbuild/protobuf";
import { fromBinary, toBinary } from "@bufbuild/protobuf";
import type { Client as Channel, ClientReadableStream, ServiceError } from "@grpc/grpc-js";

import { CallboardError, Code, isCallboardError } from "../errors.js";
import type { InvokeRequest } from "../gen/callboard/gateway/v1/gateway_pb.js";
import { GatewayService } from "../gen/callboard/gateway/v1/gateway_pb.js";
import type { ChannelFactory } from "../wire/channel-factory.js";
import { expectConnection, MESSAGE_BYTES_MAX } from "../wire/channel.js";
import { connectivityState, Metadata } from "../wire/grpc.js";
import type { Attempts, CallLimits } from "./call.js";
import { DEADLINE_GRACE_MS, runCall } from "./call.js";
import { Nodes } from "./nodes.js";
import { decoderOf } from "./read-ahead.js";
import { CONNECTION_LOST, connectionLost, errorFromStatus, tooLarge } from "./status.js";
import type { AttemptResult, Transport } from "./transport.js";

/** A method that takes a single request message, with its request and response types. */
export type UnaryMethod<I extends DescMessage = DescMessage, O extends DescMessage = DescMessage> = Pick<
  DescMethodUnary<I, O>,
  "name" | "parent" | "input" | "output"
>;

/** Sends each attempt as a separate gRPC call. */
export class UnaryTransport implements Transport {
  readonly #access: ChannelFactory;
  readonly #nodes: Nodes<Channel>;
  readonly #streams = new Set<ClientReadableStream<unknown>>();
  #closed = false;

  constructor(access: ChannelFactory) {
    this.#access = access;
    this.#nodes = new Nodes(access.addresses, (address, failover) => access.open(address, failover));
  }

  attempt(request: InvokeRequest, done: (end: AttemptResult) => void): () => void {
    return this.#start(GatewayService.method.invoke, request, request.timeoutMs, done);
  }

  /** Makes an idempotent unary call, with retries. */
  query<I extends DescMessage, O extends DescMessage>(
    method: UnaryMethod<I, O>,
    request: MessageShape<I>,
    limits: CallLimits,
    createdAtMs = Date.now(),
    beforeAttempt = (): void => undefined,
  ): Promise<MessageShape<O>> {
    const attempts: Attempts<MessageShape<O>> = {
      createdAtMs,
      requestId: "",
      attempt: (leftMs, done) => {
        beforeAttempt();
        return this.#start(method, request, leftMs, done);
      },
    };
    return runCall(attempts, limits);
  }

  /**
   * Calls a server-streaming method.
   *
   * @throws CallboardError if the call cannot be started.
   */
  open<I extends DescMessage, O extends DescMessage>(
    method: UnaryMethod<I, O>,
    request: MessageShape<I>,
    deadlineMs = Infinity,
  ): { address: string; stream: ClientReadableStream<MessageShape<O>> } {
    const message = Buffer.from(toBinary(method.input, request));
    const refusal = tooLarge(message.length, MESSAGE_BYTES_MAX);
    if (refusal !== undefined) {
      throw refusal;
    }
    const { address } = this.#nodes;
    try {
      if (this.#closed) {
        throw new Error("closed");
      }
      return { address, stream: this.#open(address, method, message, deadlineMs) };
    } catch (error) {
      // grpc-js may be unable to parse this address. Report a lost connection, so that the next address is tried.
      throw this.explain(address, connectionLost(address, error as Error));
    }
  }

  #open<O extends DescMessage>(
    address: string,
    method: UnaryMethod<DescMessage, O>,
    message: Buffer,
    deadline: number,
  ): ClientReadableStream<MessageShape<O>> {
    const channel = this.#nodes.connection();
    const stream = channel.makeServerStreamRequest(
      `/${method.parent.typeName}/${method.name}`,
      (bytes: Buffer) => bytes,
      decoderOf(method.output),
      message,
      new Metadata(),
      { deadline },
    );
    stream.once("error", (error) => this.#renew(address, channel, errorOf(address, error)));
    awaitConnection(channel, (error) => stream.destroy(connectionLost(address, error)));
    this.#streams.add(stream);
    stream.once("close", () => this.#streams.delete(stream));
    return stream;
  }

  /** Converts the error of a call or stream to a `CallboardError`, and fails over to another node if that may help. */
  explain(address: string, error: unknown): CallboardError {
    if (this.#closed) {
      return clientClosed(error);
    }
    const explained = errorOf(address, error);
    this.#nodes.failed(address, explained);
    return explained;
  }

  close(): void {
    this.#closed = true;
    this.#streams.forEach((stream) => stream.cancel());
    for (const channel of this.#nodes.opened) {
      channel.close();
    }
  }

  /**
   * Discards the channel after a lost connection. A certificate may have expired, and a new channel reloads the files.
   */
  #renew(address: string, channel: Channel, { reason }: CallboardError): void {
    if (reason === CONNECTION_LOST && this.#access.reloadsCertificates && this.#nodes.forget(address, channel)) {
      channel.close();
    }
  }

  #start<I extends DescMessage, O extends DescMessage>(
    method: UnaryMethod<I, O>,
    request: MessageShape<I>,
    timeoutMs: number,
    done: (end: AttemptResult<MessageShape<O>>) => void,
  ): () => void {
    const { address } = this.#nodes;
    const message = Buffer.from(toBinary(method.input, request));
    const refusal = tooLarge(message.length, MESSAGE_BYTES_MAX);
    if (refusal !== undefined) {
      setImmediate(() => done({ case: "error", value: refusal }));
      return () => undefined;
    }
    try {
      if (this.#closed) {
        throw new Error("closed");
      }
      const channel = this.#nodes.connection();
      let connectError: Error | undefined;
      const call = channel.makeUnaryRequest(
        `/${method.parent.typeName}/${method.name}`,
        (bytes: Buffer) => bytes,
        (bytes: Buffer) => fromBinary(method.output, bytes),
        message,
        new Metadata(),
        { deadline: Date.now() + timeoutMs + DEADLINE_GRACE_MS },
        (error, value) => {
          if (error === null) {
            done({ case: "response", value: value as MessageShape<O> });
            return;
          }
          const cause = connectError === undefined ? errorFromStatus(error, address) : connectionLost(address, connectError);
          this.#nodes.failed(address, cause);
          this.#renew(address, channel, cause);
          done({ case: "error", value: cause });
        },
      );
      awaitConnection(channel, (error) => {
        connectError = error;
        call.cancel();
      });
      return () => call.cancel();
    } catch (error) {
      // grpc-js throws if the channel is closed or the address cannot be parsed. In the second case, try the next
      // address.
      const refusal = this.#closed ? clientClosed(error) : connectionLost(address, error as Error);
      setImmediate(() => {
        this.#nodes.failed(address, refusal);
        done({ case: "error", value: refusal });
      });
      return () => undefined;
    }
  }
}

function errorOf(address: string, error: unknown): CallboardError {
  return isCallboardError(error) ? error : errorFromStatus(error as ServiceError, address);
}

/**
 * Calls the callback if the channel does not connect within the timeout, for example because the node is unresponsive.
 */
function awaitConnection(channel: Channel, onTimeout: (error: Error) => void): void {
  if (channel.getChannel().getConnectivityState(false) !== connectivityState.READY) {
    expectConnection(channel, onTimeout);
  }
}

function clientClosed(cause?: unknown): CallboardError {
  return new CallboardError(Code.CANCELLED, "CLIENT_CLOSED", "The client was closed.", { cause });
}
