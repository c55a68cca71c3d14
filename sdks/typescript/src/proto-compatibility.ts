/**
 * Compares stored protobuf bytes with a message type. Parsers skip, truncate or misread values that do not fit their field, without
 * an error. A state that was written with another schema would then be read, and stored again, with wrong values.
 */
import { isUtf8 } from "node:buffer";

import type { DescField, DescMessage } from "@bufbuild/protobuf";
import { ScalarType } from "@bufbuild/protobuf";
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";

/** The maximum nesting depth. Protobuf parsers reject deeper messages too. */
const DEPTH_MAX = 100;

/** A stored value without its tag and length. */
interface Stored {
  readonly wireType: WireType;
  readonly data: Uint8Array;
}

/** The differences between stored bytes and a message type. */
export class ProtoCompatibility {
  /** Stored fields whose number is neither declared nor reserved. */
  readonly unknown: string[] = [];
  /** Descriptions of the values that a parser would drop or change, each with its path. */
  readonly #conflicts: string[] = [];
  /**
   * Descriptions of unknown fields that may have been renumbered: their value would fit a declared field that is unset.
   */
  readonly #moved: string[] = [];

  constructor(schema: DescMessage, bytes: Uint8Array) {
    this.#message(schema, bytes, "state", 0);
  }

  /** The reason why the parsed message may differ from the one that was written; undefined if it cannot differ. */
  get problem(): string | undefined {
    return this.#conflicts[0] ?? this.#moved[0];
  }

  #message(schema: DescMessage, bytes: Uint8Array, path: string, depth: number): void {
    const stored = depth > DEPTH_MAX ? undefined : byNumber(bytes);
    if (stored === undefined) {
      this.#conflicts.push(depth > DEPTH_MAX ? `${path} is nested more than ${DEPTH_MAX} deep` : `${path} is not stored as a message`);
      return;
    }
    const { reservedRange, extensionRange } = schema.proto;
    for (const [number, values] of stored) {
      const field = schema.fields.find((each) => each.number === number);
      if (field !== undefined) {
        this.#field(field, values, `${path}.${field.name}`, depth);
      } else if (![...reservedRange, ...extensionRange].some(({ start, end }) => start <= number && number < end)) {
        this.unknown.push(`field ${number} of ${path}`);
        const vacant = schema.fields.find((each) => !stored.has(each.number) && values.every(({ wireType }) => accepts(each, wireType)));
        if (vacant !== undefined) {
          this.#moved.push(
            `${path} has a field ${number}, which is neither declared nor reserved and may be ${vacant.name} now ` +
              `(if it was removed, add \`reserved ${number};\`)`,
          );
        }
      }
    }
    for (const { fields } of schema.oneofs) {
      const names = fields.filter(({ number }) => stored.has(number)).map(({ name }) => name);
      if (names.length > 1) {
        this.#conflicts.push(`${path} has ${names.join(" and ")}, which share a oneof`);
      }
    }
  }

  #field(field: DescField, values: readonly Stored[], path: string, depth: number): void {
    if (values.length > 1 && field.fieldKind !== "list" && field.fieldKind !== "map") {
      this.#conflicts.push(`${path} is stored as a list`);
      return;
    }
    const message = field.fieldKind === "map" ? entryOf(field) : field.message;
    for (const value of values) {
      if (!accepts(field, value.wireType)) {
        this.#conflicts.push(`${path} is stored with another type`);
        return;
      }
      if (message !== undefined) {
        this.#message(message, value.data, path, depth + 1);
      } else if (!holds(field, value)) {
        this.#conflicts.push(`${path} has a stored value that its type cannot hold`);
        return;
      }
    }
  }
}

/** Groups a message's stored values by field number. Returns undefined if the bytes are not a valid message. */
function byNumber(bytes: Uint8Array): Map<number, Stored[]> | undefined {
  const reader = new BinaryReader(bytes);
  const stored = new Map<number, Stored[]>();
  try {
    while (reader.pos < reader.len) {
      const [number, wireType] = reader.tag();
      if (wireType === WireType.EndGroup) {
        // The data of a group includes its end tag.
        return reader.pos === reader.len ? stored : undefined;
      }
      const values = stored.get(number) ?? [];
      stored.set(number, values);
      values.push({ wireType, data: wireType === WireType.LengthDelimited ? reader.bytes() : reader.skip(wireType, number) });
    }
  } catch {
    return undefined;
  }
  return stored;
}

/**
 * Returns a descriptor for a map's entry message. protobuf-es provides none, so this one has only the properties that
 * the comparison uses.
 */
function entryOf(map: DescField & { fieldKind: "map" }): DescMessage {
  const key = { name: "key", number: 1, fieldKind: "scalar", scalar: map.mapKey };
  const value = { name: "value", number: 2, fieldKind: map.mapKind, scalar: map.scalar, message: map.message, enum: map.enum };
  return { fields: [key, value], oneofs: [], proto: { reservedRange: [], extensionRange: [] } } as unknown as DescMessage;
}

function wireTypeOf(field: DescField): WireType {
  if (field.fieldKind === "map" || field.message !== undefined) {
    return "delimitedEncoding" in field && field.delimitedEncoding ? WireType.StartGroup : WireType.LengthDelimited;
  }
  switch (field.scalar) {
    case ScalarType.STRING:
    case ScalarType.BYTES:
      return WireType.LengthDelimited;
    case ScalarType.DOUBLE:
    case ScalarType.FIXED64:
    case ScalarType.SFIXED64:
      return WireType.Bit64;
    case ScalarType.FLOAT:
    case ScalarType.FIXED32:
    case ScalarType.SFIXED32:
      return WireType.Bit32;
    default:
      return WireType.Varint;
  }
}

function accepts(field: DescField, wireType: WireType): boolean {
  const expected = wireTypeOf(field);
  const packed = wireType === WireType.LengthDelimited && expected !== WireType.StartGroup && field.fieldKind === "list";
  return wireType === expected || packed;
}

/** Returns true if a scalar field can hold the stored value, or every value of a packed list. */
function holds(field: DescField, { data }: Stored): boolean {
  switch (wireTypeOf(field)) {
    case WireType.Bit64:
      return data.length % 8 === 0;
    case WireType.Bit32:
      return data.length % 4 === 0;
    case WireType.Varint:
      return holdsVarints(field, new BinaryReader(data));
    default:
      return field.scalar !== ScalarType.STRING || isUtf8(data);
  }
}

function holdsVarints(field: DescField, reader: BinaryReader): boolean {
  try {
    while (reader.pos < reader.len) {
      if (!isInRange(field, BigInt(reader.uint64()))) {
        return false;
      }
    }
    return true;
  } catch {
    return false;
  }
}

function isInRange(field: DescField, number: bigint): boolean {
  const signed = BigInt.asIntN(64, number);
  if (field.enum?.open === false) {
    return field.enum.values.some((value) => BigInt(value.number) === signed);
  }
  switch (field.enum === undefined ? field.scalar : ScalarType.INT32) {
    case ScalarType.BOOL:
      return number <= 1n;
    case ScalarType.UINT32:
    case ScalarType.SINT32:
      return number === BigInt.asUintN(32, number);
    case ScalarType.INT32:
      return signed === BigInt.asIntN(32, signed);
    default:
      return true;
  }
}
