/**
 * Encodes values as `Payload`s and decodes them. An actor type has one codec for its state and two for each action. The
 * server transports the payloads, and can display and convert those that have a protobuf type.
 */
import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";

import { messageOf } from "./errors.js";
import type { Payload } from "./gen/callboard/type/v1/type_pb.js";
import { readJson } from "./json/read.js";
import { writeJson } from "./json/write.js";
import type { Schema } from "./schema.js";

/** Converts values of one type to and from payloads. `encode` accepts `Init`, and `decode` returns `Value`. */
export interface Codec<Value, Init = Value> {
  /** Full name of the protobuf message; empty for JSON. */
  readonly typeName: string;
  /** The descriptor of the protobuf message; undefined for JSON. */
  readonly schema: DescMessage | undefined;
  /** The schema that validates a JSON reply. @internal */
  readonly replySchema?: Schema;
  /** Encodes a value. Returns undefined for "no value". */
  encode(value: Init): Payload | undefined;
  /**
   * Decodes a payload.
   *
   * @throws Error with a description of the problem if the payload is invalid.
   */
  decode(payload: Payload | undefined): Value;
}

/** Media type of JSON payloads. */
export const JSON_TYPE = "application/json";
/** Media type of protobuf payloads. */
export const PROTOBUF_TYPE = "application/protobuf";

/** The payload for "no value". @internal */
export const NO_VALUE = payload("", "", new Uint8Array());

const decoder = new TextDecoder("utf-8", { fatal: true });

/** Returns true if the payload represents "no value". @internal */
export function isNoValue(payload: Payload | undefined): payload is undefined {
  return payload === undefined || payload.contentType === "";
}

/** Returns true if both payloads have the same type and bytes. @internal */
export function samePayload(a: Payload | undefined, b: Payload | undefined): boolean {
  if (isNoValue(a) || isNoValue(b)) {
    return isNoValue(a) && isNoValue(b);
  }
  const sameType = mediaType(a.contentType) === mediaType(b.contentType) && a.typeUrl === b.typeUrl;
  return sameType && Buffer.compare(a.data, b.data) === 0;
}

/** Builds a payload directly, which is faster than protobuf-es's `create`. @internal */
export function payload(contentType: string, typeUrl: string, data: Uint8Array): Payload {
  return { $typeName: "callboard.type.v1.Payload", contentType, typeUrl, data };
}

/**
 * Converts between your own values and JSON-compatible values, so that types such as `Date`, `Map` and `Set` can be
 * stored and sent. Zod 4 schemas implement this interface.
 */
export interface ValueCodec<Value> {
  /** Converts a value to its JSON-compatible form. */
  encode(value: Value): unknown;
  /**
   * Converts the JSON form back to a value.
   *
   * @throws Error if the JSON is invalid. When an argument is decoded, the error's message is sent to the caller, so it
   *   must contain no secrets.
   */
  decode(json: unknown): Value;
}

/**
 * Returns a codec that encodes values as JSON text. `undefined` is encoded as "no value".
 *
 * @param name The root of the path in error messages, such as "argument".
 */
export function jsonCodec<T>(name = "value", own?: ValueCodec<T>): Codec<T> {
  return {
    typeName: "",
    schema: undefined,
    encode(value) {
      const text = own === undefined ? writeJson(value, name) : encodeBy(own, value, name);
      return text === undefined ? undefined : payload(JSON_TYPE, "", Buffer.from(text));
    },
    decode(from) {
      const json = isNoValue(from) ? undefined : readJson(jsonText(from));
      return (own === undefined || json === undefined ? json : own.decode(json)) as T;
    },
  };
}

/**
 * Encodes a value as JSON text with a custom codec.
 *
 * @throws Error if the codec cannot decode the result. @internal
 */
export function encodeBy<T>(own: ValueCodec<T>, value: T, name: string): string | undefined {
  const text = value === undefined ? undefined : writeJson(encodeOwn(own, value, name), name);
  if (text !== undefined) {
    readBack(own, text, name);
  }
  return text;
}

/**
 * Calls the codec's `encode`. If its error message starts with a path, such as ".items[2]", prefixes the path with
 * `name`.
 */
function encodeOwn<T>(own: ValueCodec<T>, value: T, name: string): unknown {
  try {
    return own.encode(value);
  } catch (error) {
    const reason = messageOf(error);
    throw /^[.[]/.test(reason) ? new TypeError(`${name}${reason}`, { cause: error }) : error;
  }
}

/**
 * Checks that a codec can decode its own output. Otherwise the value would be stored or sent but never readable.
 * @internal
 */
export function readBack(own: ValueCodec<any>, text: string, name: string): void {
  try {
    own.decode(readJson(text));
  } catch (error) {
    throw new TypeError(`The codec of the ${name} cannot decode its own output: ${messageOf(error)}`, { cause: error });
  }
}

/**
 * Returns the text of a JSON payload.
 *
 * @throws Error if the payload is not JSON. @internal
 */
export function jsonText(from: Payload): string {
  if (mediaType(from.contentType) !== JSON_TYPE) {
    throw new Error(`its content type is ${from.contentType}, but this actor expects ${JSON_TYPE}`);
  }
  return decoder.decode(from.data);
}

const JSON_CODEC = jsonCodec<unknown>();

/** Decodes a payload of unknown type. Returns the value for JSON and the raw bytes otherwise. @internal */
export function decodeLoosely(from: Payload | undefined): unknown {
  return isNoValue(from) || mediaType(from.contentType) === JSON_TYPE ? JSON_CODEC.decode(from) : from.data;
}

const codecs = new WeakMap<DescMessage, Codec<never, never>>();

/** Returns the codec for a protobuf message type. "No value" decodes as the empty message. */
export function protobufCodec<S extends DescMessage>(
  schema: S,
): Codec<MessageShape<S>, MessageInitShape<S>> {
  type Both = Codec<MessageShape<S>, MessageInitShape<S>>;
  let codec = codecs.get(schema) as unknown as Both | undefined;
  if (codec === undefined) {
    codec = {
      typeName: schema.typeName,
      schema,
      encode: (value) =>
        payload(PROTOBUF_TYPE, schema.typeName, toBinary(schema, create(schema, value))),
      decode: (from) => decodeProtobuf(schema, from),
    };
    codecs.set(schema, codec as unknown as Codec<never, never>);
  }
  return codec;
}

function decodeProtobuf<S extends DescMessage>(schema: S, from: Payload | undefined): MessageShape<S> {
  return isNoValue(from) ? create(schema) : fromBinary(schema, messageBytes(schema, from));
}

/**
 * Returns the bytes of a payload that contains a message of the given type.
 *
 * @throws Error if the payload has another type. @internal
 */
export function messageBytes(schema: DescMessage, from: Payload): Uint8Array {
  if (mediaType(from.contentType) !== PROTOBUF_TYPE) {
    throw new Error(`its content type is ${from.contentType}, but ${schema.typeName} must be sent as ${PROTOBUF_TYPE}`);
  }
  const actualType = from.typeUrl.slice(from.typeUrl.lastIndexOf("/") + 1);
  if (actualType !== "" && actualType !== schema.typeName) {
    throw new Error(`its message type is ${actualType}, but ${schema.typeName} is expected`);
  }
  return from.data;
}

/** Returns a content type without its parameters. @internal */
export function mediaType(contentType: string): string {
  if (contentType === JSON_TYPE || contentType === PROTOBUF_TYPE) {
    return contentType;
  }
  const end = contentType.indexOf(";");
  return (end < 0 ? contentType : contentType.slice(0, end)).trim().toLowerCase();
}
