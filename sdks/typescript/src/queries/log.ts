/** Encodes and reads the entries of an actor's log. */
import type { DescMessage, Message } from "@bufbuild/protobuf";
import { fromJson, isMessage } from "@bufbuild/protobuf";
import type { GenMessage } from "@bufbuild/protobuf/codegenv2";

import type { ValueCodec } from "../codec.js";
import { jsonCodec, payload, protobufCodec } from "../codec.js";
import { CallboardError, Code, messageOf } from "../errors.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import type { Invoker } from "../invoker.js";
import { ActorRef } from "../invoker.js";
import { protoJson } from "../json/proto-json.js";
import type { ReadOptions } from "./query.js";
import { jsonQuery } from "./query.js";

/** The actor whose log is read: a reference, or its type and key. */
export type LogOwner = ActorRef | { readonly system?: string; readonly type: string; readonly key: string };

/** One entry of an actor's log. */
export interface LogEntry<T = unknown> {
  /** Positions start at 1 and are consecutive. A jump shows that entries were removed. */
  readonly position: number;
  readonly time: Date;
  /** The value. If it is a protobuf message and no `entry` schema was given, it is ProtoJSON or null. */
  readonly value: T;
  /** The media type, message name and bytes of an entry that is not JSON. */
  readonly contentType?: string;
  readonly typeUrl?: string;
  readonly data?: Uint8Array;
}

/** Tells which entries of a log have been deleted. */
export interface LogBounds {
  /** All entries before this position have been deleted or have expired. */
  readonly firstPosition: number;
  /** False if the actor was deleted or has not been created. */
  readonly exists: boolean;
}

/** One page of an actor's log. It has the bounds if it was read with `deletions`. */
export interface LogPage<T = unknown> extends Partial<LogBounds> {
  readonly entries: LogEntry<T>[];
  /** True if more entries match. Pass the last position as `after` or `before` to read them. */
  readonly more: boolean;
}

/** Options for following a log. */
export interface FollowOptions<T = unknown> extends ReadOptions {
  /** Return only entries with a higher position. */
  readonly after?: number;
  /** The codec, Zod 4 schema or protobuf schema that decodes each value. */
  readonly entry?: Pick<ValueCodec<T>, "decode"> | GenMessage<T & Message>;
}

/** Selects a page of a log. */
export interface LogOptions<T = unknown> extends FollowOptions<T> {
  /** Return only entries with a lower position. */
  readonly before?: number;
  /** The maximum number of entries, at most 1,000. Default: 100. */
  readonly limit?: number;
  /** Start at the newest entry, and go backwards. */
  readonly newestFirst?: boolean;
  /** Adds `firstPosition` and `exists` to the page. */
  readonly deletions?: boolean;
}

/** An entry as the node sends it. */
export type WireEntry = Omit<LogEntry, "time" | "data"> & { readonly time: string; readonly data?: string };
type WirePage = { readonly entries: readonly WireEntry[]; readonly more: boolean } & Partial<LogBounds>;

/** The built-in action that reads a log. */
export const READ_LOG = jsonQuery("$log");

/** An entry that a turn has appended. */
export interface EntryOut {
  readonly payload: Payload;
  /** Decodes the entry again, for the test kit. */
  readonly decode: () => unknown;
}

/** @throws TypeError if the value cannot be encoded. */
export function encodeEntry(value: unknown, how: ValueCodec<unknown> | DescMessage | undefined): EntryOut {
  if (how === undefined && isMessage(value)) {
    throw new TypeError(`The log entry is the protobuf message ${value.$typeName}. Pass its schema too: ctx.appendLog(message, schema).`);
  }
  const codec = how === undefined || "decode" in how ? jsonCodec("entry", how) : protobufCodec(how);
  const encoded = codec.encode(value as never);
  if (encoded === undefined) {
    throw new TypeError("A log entry cannot be undefined. Use null.");
  }
  return { payload: encoded, decode: () => codec.decode(encoded) };
}

/** Reads one page. */
export async function readLog<T>(invoker: Invoker, actor: LogOwner, options: LogOptions<T>): Promise<LogPage<T>> {
  const { after, before, limit, newestFirst, deletions, entry, ...call } = options;
  // Nodes before release 0.2.0 reject `deletions`, even if it is false.
  const argument = { after, before, limit, newestFirst, ...(deletions && { deletions }) };
  return decodePage((await refOf(invoker, actor).$call(READ_LOG, argument, call)) as WirePage, entry);
}

/** Yields each entry once. */
export async function* followLog<T>(
  invoker: Invoker,
  actor: LogOwner,
  options: FollowOptions<T>,
): AsyncGenerator<LogEntry<T>, void, undefined> {
  const { after = 0, entry, ...call } = options;
  // The client encodes the argument again for each subscription, so it resumes from the last position.
  const argument = { after };
  for await (const page of refOf(invoker, actor).$stream(READ_LOG, argument, call) as AsyncIterable<WirePage>) {
    for (const one of page.entries) {
      argument.after = one.position;
      yield decodeEntry(one, entry);
    }
  }
}

/** Yields each entry once, in pages that have the log's bounds. */
export async function* followLogPages<T>(
  invoker: Invoker,
  actor: LogOwner,
  options: FollowOptions<T>,
): AsyncGenerator<LogPage<T> & LogBounds, void, undefined> {
  const { after = 0, entry, ...call } = options;
  const argument = { after, deletions: true };
  for await (const page of refOf(invoker, actor).$stream(READ_LOG, argument, call) as AsyncIterable<WirePage>) {
    argument.after = page.entries.at(-1)?.position ?? argument.after;
    yield decodePage(page, entry) as LogPage<T> & LogBounds;
  }
}

function decodePage<T>({ entries, ...rest }: WirePage, how: FollowOptions<T>["entry"]): LogPage<T> {
  return { entries: entries.map((one) => decodeEntry(one, how)), ...rest };
}

function refOf(invoker: Invoker, actor: LogOwner): ActorRef {
  return new ActorRef(invoker, "$id" in actor ? actor.$id : { system: invoker.system, ...actor });
}

function decodeEntry<T>({ data, time, ...rest }: WireEntry, how: FollowOptions<T>["entry"]): LogEntry<T> {
  const entry: LogEntry = { ...rest, time: new Date(time), ...(data !== undefined && { data: Buffer.from(data, "base64") }) };
  try {
    const value = how === undefined ? entry.value : "decode" in how ? how.decode(entry.value) : decodeMessage(how, entry);
    return { ...entry, value: value as T };
  } catch (error) {
    const message = `Log entry ${entry.position} cannot be decoded: ${messageOf(error)}`;
    throw new CallboardError(Code.INTERNAL, "INVALID_REPLY_PAYLOAD", message, { cause: error });
  }
}

function decodeMessage(schema: DescMessage, { value, contentType = "", typeUrl = "", data }: LogEntry): Message {
  return data === undefined
    ? fromJson(schema, protoJson(value), { ignoreUnknownFields: true })
    : protobufCodec(schema).decode(payload(contentType, typeUrl, data));
}
