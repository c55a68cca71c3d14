// Converts payloads to text: JSON verbatim, protobuf with the registered descriptors, and anything else as base64.
import { createFileRegistry, type DescField, type DescMessage, type FileRegistry } from "@bufbuild/protobuf";
import { fromBinary, isMessage, type JsonValue, ScalarType } from "@bufbuild/protobuf";
import { base64Encode } from "@bufbuild/protobuf/wire";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

import type { ActorType } from "../gen/callboard/control/v1/control_pb";
import type { Payload } from "../gen/callboard/type/v1/type_pb";
import { api } from "./api";
import { indented } from "./json";

/** The size limit of the cache, because each deployment may add a descriptor set. */
const REGISTRIES_MAX = 32;
const registries = new Map<string, Promise<FileRegistry | undefined>>();

/** Returns a type's protobuf descriptors, or undefined if it has none or they cannot be loaded. */
export async function protosOf({ system, definition, descriptorHash }: ActorType): Promise<FileRegistry | undefined> {
  if (!descriptorHash) return undefined;
  if (!registries.has(descriptorHash)) {
    if (registries.size >= REGISTRIES_MAX) registries.clear();
    const read = api.types
      .getActorType({ system, type: definition?.name }, { timeoutMs: 30_000 })
      .then(({ descriptorSet }) => createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptorSet)))
      .catch(() => void registries.delete(descriptorHash));
    registries.set(descriptorHash, read);
  }
  return registries.get(descriptorHash);
}

type Fields = Record<string, unknown>;

/** Converts a message to an approximation of ProtoJSON. The library's exact writer would add 4% to the bundle. */
function readable(schema: DescMessage, message: Fields): unknown {
  if (schema.typeName === "google.protobuf.Timestamp") return new Date(Number(message.seconds) * 1e3 + Number(message.nanos) / 1e6);
  const members = schema.fields.map((field) => {
    const one = (value: unknown): unknown => {
      if (value instanceof Uint8Array) return base64Encode(value);
      if (typeof value === "bigint" || (typeof value === "number" && !Number.isFinite(value))) return String(value);
      if (field.enum) return field.enum.value[value as number]?.name ?? value;
      // protobuf-es already represents Struct and wrapper fields as plain values, so they need no conversion.
      return field.message && isMessage(value) ? readable(field.message, value) : value;
    };
    const choice = field.oneof && (message[field.oneof.localName] as Fields);
    const value = choice ? (choice.case === field.localName ? choice.value : undefined) : message[field.localName];
    if (field.fieldKind === "list") return [field.jsonName, (value as unknown[]).map(one)];
    if (field.fieldKind !== "map") return [field.jsonName, one(value)];
    // Sort the entries, because hosts write maps in any order, which would appear as a change in diffs.
    const entries = Object.entries(value as Fields).sort(([a], [b]) => (a < b ? -1 : 1));
    return [field.jsonName, Object.fromEntries(entries.map(([key, entry]) => [key, one(entry)]))];
  });
  return Object.fromEntries(members);
}

/** Returns a payload as indented text, or an empty string if it has no value. */
export async function textOf(payload: Payload | undefined, types: ActorType[] = []): Promise<string> {
  if (!payload?.contentType) return "";
  const { contentType, typeUrl, data } = payload;
  if (contentType.includes("json")) return indented(new TextDecoder().decode(data));
  if (contentType.startsWith("text/")) return new TextDecoder().decode(data);
  const uses = ({ definition: it }: ActorType): boolean =>
    !!it && (it.stateType === typeUrl || it.actions.some(({ inputType, outputType }) => [inputType, outputType].includes(typeUrl)));
  // Look for the message's descriptor in the actor types that use it, and then in the others. A channel message can be
  // defined in any type's protos, even if no action uses it.
  for (const type of typeUrl ? [...types.filter(uses), ...types.filter((it) => it.descriptorHash)].slice(0, 8) : []) {
    const schema = (await protosOf(type))?.getMessage(typeUrl);
    try {
      if (schema) return JSON.stringify(readable(schema, fromBinary(schema, data)), null, 2);
    } catch {
      // Show a payload that does not match its type as base64.
    }
  }
  return `${typeUrl || contentType}, in base64:\n${base64Encode(data)}`;
}

/** Returns a message as JSON with every field at its default value, for the user to fill in. */
export function blankOf(message: DescMessage, depth = 0): JsonValue {
  const blank = (field: DescField): JsonValue => {
    if (field.fieldKind === "list") return [];
    if (field.fieldKind === "map") return {};
    if (field.fieldKind === "enum") return field.enum.values[0]?.name ?? 0;
    if (field.fieldKind === "message") {
      return depth > 2 || field.message.typeName.startsWith("google.protobuf.") ? null : blankOf(field.message, depth + 1);
    }
    return field.scalar === ScalarType.BOOL ? false : [ScalarType.STRING, ScalarType.BYTES].includes(field.scalar) ? "" : 0;
  };
  const fields = message.fields.filter((field) => !field.oneof || field.oneof.fields[0] === field);
  return Object.fromEntries(fields.map((field) => [field.jsonName, blank(field)]));
}
