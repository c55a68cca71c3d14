/**
 * Encodes the results, checkpoints and arguments of steps. A value that JSON cannot represent is stored as
 * `{"$js": VALUE}`, with the tags of tagged.ts. Journals store this form, so it must not change.
 */
import { createHash } from "node:crypto";

import type { DescMessage, Message } from "@bufbuild/protobuf";
import { isMessage } from "@bufbuild/protobuf";

import type { Codec } from "../codec.js";
import { JSON_TYPE, jsonCodec, mediaType } from "../codec.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import { writeJson } from "../json/write.js";
import { restore, storeError } from "./error-classes.js";
import { hasArrayProperties, tag, untag } from "./tagged.js";

/** Larger arguments are sent as a hash. */
const ARGUMENT_BYTES_MAX = 4_096;
const PLAIN = jsonCodec<any>();

/** With this content type, a host of 0.2.0 blocks the run instead of misreading the tags. */
const TAGGED_TYPE = "application/x.callboard+json";

/** The codec that always writes tags. It also reads plain JSON. */
export const TAGGED_VALUE: Codec<any> = {
  typeName: "",
  schema: undefined,
  encode(value) {
    const tagged = tag(value, { writeError: storeError });
    writeJson(tagged, "value");
    return { ...(PLAIN.encode({ $js: tagged }) as Payload), contentType: TAGGED_TYPE };
  },
  decode(from) {
    const json: unknown = PLAIN.decode(from && asJson(from));
    return isWrapped(json) ? untag(json.$js, restore) : json;
  },
};

/** The codec of a value without a declared type. Plain JSON is stored as it is, and so loses its undefined properties. */
export const ANY_VALUE: Codec<any> = {
  ...TAGGED_VALUE,
  encode(value) {
    let plain: Payload | undefined;
    try {
      plain = isWrapped(value) ? TAGGED_VALUE.encode(value) : PLAIN.encode(value);
      return hasArrayProperties(value) ? TAGGED_VALUE.encode(value) : plain;
    } catch {
      // An array whose properties are not data, such as the rows of a database driver, is stored without them.
      return plain ?? TAGGED_VALUE.encode(value);
    }
  },
};

/** Labels a tagged value as JSON, which is the only content type of an HTTP host. */
export function asJson(value: Payload): Payload {
  return value.contentType === TAGGED_TYPE ? { ...value, contentType: JSON_TYPE } : value;
}

/** Adapts the codec of a declared result. It keeps a missing message, and reads results from before the declaration. */
export function declaredResult(codec: Codec<any>): Codec<any> {
  const { schema } = codec;
  return {
    ...codec,
    encode: (value) => (schema !== undefined && (value === undefined || value === null) ? TAGGED_VALUE.encode(value) : codec.encode(value)),
    decode(from) {
      if (from !== undefined && mediaType(asJson(from).contentType) === JSON_TYPE && isWrapped(PLAIN.decode(asJson(from)))) {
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
  const encoded = PLAIN.encode(tag(args, { sorts: true, writeError: ({ message }) => message })) as Payload;
  return encoded.data.length > ARGUMENT_BYTES_MAX ? (PLAIN.encode(createHash("sha256").update(encoded.data).digest("hex")) as Payload) : encoded;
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
