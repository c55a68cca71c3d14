/**
 * Encodes the results, checkpoints and arguments of steps. A value that JSON cannot represent is stored as
 * `{"$js": VALUE}`, in which each special part is `{"$": [KIND, CONTENT]}`. Journals store this form, so it must not change.
 */
import { createHash } from "node:crypto";
import { types } from "node:util";

import type { DescMessage, Message } from "@bufbuild/protobuf";
import { isMessage } from "@bufbuild/protobuf";

import type { Codec } from "../codec.js";
import { JSON_TYPE, jsonCodec, mediaType } from "../codec.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import { isPlain } from "../json/plain.js";
import { writeJson } from "../json/write.js";

/** Larger arguments are sent as a hash. */
const ARGUMENT_BYTES_MAX = 4_096;
const PLAIN = jsonCodec<any>();

const READERS = new Map<string, (content: any) => unknown>([
  ["undefined", () => undefined],
  ["number", Number],
  ["bigint", BigInt],
  ["Date", (text) => new Date(text)],
  ["URL", (text) => new URL(text)],
  ["Buffer", (text) => Buffer.from(text, "base64")],
  ["Uint8Array", (text) => new Uint8Array(Buffer.from(text, "base64"))],
  ["Set", (items) => new Set(items)],
  ["Map", (entries) => new Map(entries)],
  ["Object", Object.fromEntries],
]);

/** The codec of a value without a declared type. Plain JSON is stored as it is. */
export const ANY_VALUE: Codec<any> = {
  typeName: "",
  schema: undefined,
  encode(value) {
    try {
      if (!isWrapped(value)) {
        return PLAIN.encode(value);
      }
    } catch {
      // The second attempt reports a part that neither form can represent.
    }
    const tagged = tag(value);
    writeJson(tagged, "value");
    return PLAIN.encode({ $js: tagged });
  },
  decode(from) {
    const json: unknown = PLAIN.decode(from);
    return isWrapped(json) ? untag(json.$js) : json;
  },
};

/** Adapts the codec of a declared result. It keeps a missing message, and reads results from before the declaration. */
export function declaredResult(codec: Codec<any>): Codec<any> {
  const { schema } = codec;
  return {
    ...codec,
    encode: (value) => (schema !== undefined && (value === undefined || value === null) ? PLAIN.encode({ $js: tag(value) }) : codec.encode(value)),
    decode(from) {
      if (from !== undefined && mediaType(from.contentType) === JSON_TYPE && isWrapped(PLAIN.decode(from))) {
        return ANY_VALUE.decode(from);
      }
      const value = codec.decode(from);
      if (schema !== undefined) {
        checkFieldTypes(schema, value);
      }
      return value;
    },
  };
}

/** Encodes a step's arguments, regardless of the order of their keys, sets and maps. */
export function fingerprint(args: readonly unknown[]): Payload {
  const encoded = PLAIN.encode(tag(args, true)) as Payload;
  return encoded.data.length > ARGUMENT_BYTES_MAX ? (PLAIN.encode(createHash("sha256").update(encoded.data).digest("hex")) as Payload) : encoded;
}

/** Replaces the parts that JSON cannot represent. Leaves other classes in place, so that the JSON writer rejects them. */
export function tag(value: unknown, sorts = false): unknown {
  const special = (kind: string, content: unknown): object => ({ $: [kind, content] });
  const items = (from: Iterable<unknown>): any[] => {
    const tagged = Array.from(from, (item) => tag(item, sorts));
    return sorts ? tagged.map((item) => [writeJson(item, "argument") ?? "", item] as const).sort(([a], [b]) => (a < b ? -1 : 1)).map(([, item]) => item) : tagged;
  };
  if (value === undefined || typeof value === "bigint" || (typeof value === "number" && !Number.isFinite(value))) return special(typeof value, String(value));
  if (Array.isArray(value)) return Array.from(value, (item) => tag(item, sorts));
  if (types.isDate(value)) return special("Date", value.toJSON() ?? "");
  if (value instanceof URL) return special("URL", value.href);
  if (types.isUint8Array(value)) return special(Buffer.isBuffer(value) ? "Buffer" : "Uint8Array", Buffer.from(value).toString("base64"));
  if (types.isSet(value)) return special("Set", items(value));
  if (types.isMap(value)) return special("Map", items(value as Map<unknown, unknown>));
  if (!isPlain(value)) return value;
  const entries = items(Object.entries(value).filter(([, item]) => item !== undefined));
  return Object.hasOwn(value, "$") ? special("Object", entries) : Object.fromEntries(entries);
}

/** The inverse of `tag`. */
export function untag(json: unknown): unknown {
  if (!isPlain(json)) {
    return Array.isArray(json) ? json.map(untag) : json;
  }
  if (!("$" in json)) {
    return Object.fromEntries(Object.entries(json).map(([name, item]) => [name, untag(item)]));
  }
  const [kind, content] = json.$ as [string, unknown];
  const read = READERS.get(kind);
  if (read === undefined) {
    throw new TypeError(`it contains a ${kind}, which needs a newer SDK`);
  }
  return read(untag(content));
}

function isWrapped(value: unknown): value is { $js: unknown } {
  return typeof value === "object" && value !== null && "$js" in value && Object.keys(value).length === 1;
}

/** Rejects a field whose type has changed since it was stored. It would read as zero. */
function checkFieldTypes(schema: DescMessage, message: Message & Record<string, any>): void {
  for (const field of schema.fields) {
    if (message.$unknown?.some(({ no }) => no === field.number)) {
      throw new TypeError(`${schema.typeName}.${field.name} was stored with another type; restore that type`);
    }
    const value = field.oneof ? message[field.oneof.localName].value : message[field.localName];
    for (const item of field.fieldKind === "list" || field.fieldKind === "map" ? Object.values(value) : [value]) {
      if (field.message !== undefined && isMessage(item, field.message)) {
        checkFieldTypes(field.message, item);
      }
    }
  }
}
