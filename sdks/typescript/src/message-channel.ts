/** Typed channel definitions. */
import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";

import type { Codec, ValueCodec } from "./codec.js";
import { jsonCodec, protobufCodec } from "./codec.js";

/** A channel with typed messages. Publishers pass `Init`, and subscribers receive `Value`. */
export interface Channel<Value = unknown, Init = Value> {
  /** The channel's name within the system. */
  readonly name: string;
  /** The codec of the messages. */
  readonly message: Codec<Value, Init>;
}

/** A channel with any message type. */
export type AnyChannel = Channel<any, any>;

/**
 * Defines a channel with JSON messages: `defineChannel<RoomMessage>("rooms")`.
 *
 * @param codec Converts messages to and from JSON. Required if they contain types that JSON cannot represent.
 */
export function defineChannel<T>(name: string, codec?: ValueCodec<T>): Channel<T>;
/** Defines a channel whose messages have one protobuf type. */
export function defineChannel<S extends DescMessage>(
  name: string,
  schema: S,
): Channel<MessageShape<S>, MessageInitShape<S>>;
export function defineChannel(name: string, how?: DescMessage | ValueCodec<any>): AnyChannel {
  return { name, message: how !== undefined && "typeName" in how ? protobufCodec(how) : jsonCodec("message", how) };
}

/** The message type that can be published to a channel. A channel that is given only by name accepts any JSON value. */
export type SayOn<C> = C extends Channel<infer _Value, infer Init> ? Init : unknown;

/** The message type that a channel's subscribers receive. */
export type HeardOn<C> = C extends Channel<infer Value, infer _Init> ? Value : unknown;

/** Returns the channel, or an untyped JSON channel if only a name was given. @internal */
export function channelOf(channel: string | AnyChannel): AnyChannel {
  return typeof channel === "string" ? defineChannel<unknown>(channel) : channel;
}
