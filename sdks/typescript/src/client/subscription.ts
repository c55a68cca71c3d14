/**
 * Subscribes to channels. When the stream breaks, it is reopened, on another node if necessary, and resumes after the
 * last item received.
 */
import type { ClientReadableStream } from "@grpc/grpc-js";
import { fromJson, toJson } from "@bufbuild/protobuf";
import { ValueSchema } from "@bufbuild/protobuf/wkt";

import { onAbort } from "../abort.js";
import { idToAddress } from "../address.js";
import { decodeLoosely, JSON_TYPE, payload } from "../codec.js";
import { cancelledByCaller, CallboardError, Code } from "../errors.js";
import type {
  ChannelMessage as WireMessage,
  SubscribeResponse,
} from "../gen/callboard/gateway/v1/gateway_pb.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { ActorAddress } from "../invoker.js";
import { protoJson } from "../json/proto-json.js";
import { readJson } from "../json/read.js";
import type { AnyChannel } from "../message-channel.js";
import { Backoff, pause, RECONNECT_MAX_MS } from "../wire/backoff.js";
import { connectionLost, UNAUTHENTICATED } from "./status.js";

/** The initial delay before a stream is reopened, in milliseconds. */
const REOPEN_BASE_MS = 50;

/** Settings of a subscription. */
export interface SubscribeOptions {
  /**
   * The last resume token of an earlier subscription, to continue where it stopped. Default: receive only new messages.
   */
  readonly resumeToken?: string;
  /** A signal that ends the subscription. */
  readonly signal?: AbortSignal;
  /**
   * A callback that runs each time the subscription is established, including after a reconnect. Messages published
   * from then on are received.
   */
  readonly onSubscribed?: () => void;
}

/** A message that was published to a channel. */
export class ChannelMessage<T = unknown> {
  readonly kind = "message";
  /** The channel's name. */
  readonly channel: string;
  /** The message's id. It stays the same if the message is delivered again. */
  readonly id: string;
  /** The metadata that was published with the message. */
  readonly metadata: Readonly<Record<string, string>>;
  /** The actor that published the message; undefined if an external client published it. */
  readonly source: ActorAddress | undefined;
  /** When the message was published. */
  readonly publishedAt: Date;
  /** A token that lets a later subscription resume after this message. */
  readonly resumeToken: string;
  readonly #body: WireMessage["body"];
  readonly #channel: AnyChannel | undefined;

  /** @internal */
  constructor(from: WireMessage, channel: AnyChannel | undefined) {
    this.channel = from.channel;
    this.id = from.id;
    this.metadata = from.metadata;
    this.source = from.source && idToAddress(from.source);
    this.publishedAt = new Date(Number(from.publishedAtMs));
    this.resumeToken = from.resumeToken;
    this.#body = from.body;
    this.#channel = channel;
  }

  /**
   * The decoded message. If you subscribed by name instead of with a channel definition, JSON messages are parsed, and
   * other messages are returned as raw bytes.
   *
   * @throws CallboardError INVALID_MESSAGE if the message does not match the channel's type.
   */
  get message(): T {
    const body = this.#body;
    try {
      switch (body.case) {
        case "jsonText":
          return this.#fromText(body.value) as T;
        case "json": // Older nodes ignore `asJsonText` and send a protobuf `Value`.
          return this.#fromText(JSON.stringify(toJson(ValueSchema, body.value))) as T;
        default:
          return this.#decode(body.value) as T;
      }
    } catch (error) {
      throw new CallboardError(
        Code.INVALID_ARGUMENT,
        "INVALID_MESSAGE",
        `Message ${this.id} of channel "${this.channel}" cannot be decoded: ${String(error)}.`,
        { cause: error },
      );
    }
  }

  #fromText(text: string): unknown {
    const schema = this.#channel?.message.schema;
    return schema === undefined
      ? this.#decode(payload(JSON_TYPE, "", Buffer.from(text)))
      : fromJson(schema, protoJson(readJson(text)));
  }

  #decode(encoded: Payload | undefined): unknown {
    return this.#channel === undefined ? decodeLoosely(encoded) : this.#channel.message.decode(encoded);
  }
}

/** Reports that this subscriber missed messages, because it was too slow or reconnected too late. */
export interface MissedMessages {
  readonly kind: "missed";
  /** The number of missed messages; 0 if unknown. */
  readonly messages: number;
}

/** An item that a subscription yields: a message, or a notice of missed messages. */
export type SubscriptionItem<T = unknown> = ChannelMessage<T> | MissedMessages;

/** Opens subscription streams, with failover between nodes. @internal */
export interface SubscriptionSource {
  /** Opens a stream that resumes after the token. With an empty token, it receives only new messages. */
  open(resumeToken: string): { readonly address: string; readonly stream: ClientReadableStream<SubscribeResponse> };
  /** Converts a stream's error to a `CallboardError`, and fails over to another node if this one is unavailable. */
  explain(address: string, error: unknown): CallboardError;
}

/** Yields subscription items until the signal is aborted or a non-retryable error occurs. @internal */
export async function* subscribeWithRetry(
  source: SubscriptionSource,
  channels: ReadonlyMap<string, AnyChannel>,
  options: SubscribeOptions,
): AsyncGenerator<SubscriptionItem, void, undefined> {
  const { signal } = options;
  const backoff = new Backoff(REOPEN_BASE_MS, RECONNECT_MAX_MS);
  let token = options.resumeToken ?? "";
  for (;;) {
    stopIfAborted(signal);
    let failure: CallboardError;
    let leave = (): void => undefined;
    let leaveSignal = leave;
    let address = "";
    let accepted = false;
    try {
      const opened = source.open(token);
      ({ address } = opened);
      leave = () => opened.stream.cancel();
      leaveSignal = onAbort(signal, leave);
      for await (const { item } of opened.stream as AsyncIterable<SubscribeResponse>) {
        accepted = true;
        if (item.case === "subscribed") {
          backoff.reset();
          token = item.value.resumeToken || token;
          options.onSubscribed?.();
        } else if (item.case === "message") {
          token = item.value.resumeToken || token;
          yield new ChannelMessage(item.value, channels.get(item.value.channel));
        } else if (item.case === "missed") {
          yield { kind: "missed", messages: Number(item.value.messages) };
        }
      }
      failure = source.explain(address, connectionLost(address));
    } catch (error) {
      failure = source.explain(address, error);
    } finally {
      leaveSignal();
      leave();
    }
    stopIfAborted(signal);
    if (failure.retry === "never" && !(accepted && failure.reason === UNAUTHENTICATED)) {
      throw failure;
    }
    await pause(failure.retryAfterMs + backoff.next(), signal);
  }
}

function stopIfAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted === true) {
    throw cancelledByCaller(signal);
  }
}
