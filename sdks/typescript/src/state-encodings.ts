/** The two encodings of a state: JSON text and protobuf bytes. */
import type { DescMessage, Message } from "@bufbuild/protobuf";
import { create, fromBinary, toBinary, toJson } from "@bufbuild/protobuf";

import type { ValueCodec } from "./codec.js";
import { encodeBy, JSON_TYPE, jsonText, messageBytes, PROTOBUF_TYPE } from "./codec.js";
import type { Payload } from "./gen/callboard/type/v1/type_pb.js";
import { differsInContent } from "./json/difference.js";
import type { IdentityTree } from "./json/identity-tree.js";
import { partsOf } from "./json/identity-tree.js";
import { InitialFields } from "./json/initial-fields.js";
import { readJson } from "./json/read.js";
import { carryUnknown } from "./json/unknown-fields.js";
import { writeJson } from "./json/write.js";
import type { ReadState } from "./state.js";
import { carryUnknownFields } from "./unknown-fields.js";

/** protobuf-es reads at most 100 nested messages. Each level takes two bytes, so a shorter message cannot have more. */
const SHALLOW_BYTES = 200;

/** An encoding of states: text for JSON, or bytes for protobuf. */
export interface Encoding<Written> {
  readonly contentType: string;
  readonly typeUrl: string;
  /** The protobuf message type; undefined for JSON. */
  readonly schema?: DescMessage;
  /** Returns the encoded state in a payload. Throws if the payload has another type. */
  open(stored: Payload): Written;
  /** Adds the fields of the initial state that are missing, if the type asks for that. */
  fill?(written: Written): { readonly text: Written; readonly names: readonly string[] } | undefined;
  /** Throws if `fill` would change a state that a turn has written. */
  requireFilled?(written: Written): void;
  read(written: Written): unknown;
  /** Encodes a value. Returns undefined for "no value". */
  write(value: unknown): Written | undefined;
  /** Encodes the result of `migrate`, which has not passed through the codec. */
  writeMigrated(made: unknown): Written | undefined;
  /** Returns the object identities that `carry` needs, if any. */
  partsOf?(value: unknown): IdentityTree | undefined;
  /**
   * A shortcut for the usual turn. Returns true if formatting cannot explain a difference between the two states, and
   * `before` has no unknown fields to carry over. Returns false if that is uncertain.
   */
  canReplace(now: Written, before: Written): boolean;
  /** Adds the stored state's unknown fields to the new state. Also returns the paths at which such fields were lost. */
  carry(now: Written, before: ReadState<Written>, value: unknown): { readonly written: Written; readonly lost?: readonly string[] };
  bytes(written: Written): Uint8Array;
  /** Converts an encoded state to plain JSON. */
  show(written: Written): unknown;
}

export class JsonEncoding implements Encoding<string> {
  readonly contentType = JSON_TYPE;
  readonly typeUrl = "";
  readonly #own: ValueCodec<unknown> | undefined;
  readonly #initialFields: InitialFields | undefined;

  /** @param initial Returns the state from which missing fields are filled. */
  constructor(own: ValueCodec<unknown> | undefined, initial: (() => unknown) | undefined) {
    this.#own = own;
    this.#initialFields = initial && new InitialFields(() => this.write(initial()));
  }

  fill(text: string): ReturnType<InitialFields["fill"]> {
    return this.#initialFields?.fill(text);
  }

  requireFilled(text: string): void {
    this.#initialFields?.requireAll(text);
  }

  open(stored: Payload): string {
    return jsonText(stored);
  }

  read(text: string): unknown {
    const json = readJson(text);
    return this.#own === undefined ? json : this.#own.decode(json);
  }

  write(value: unknown): string | undefined {
    return this.#own === undefined ? writeJson(value, "state") : encodeBy(this.#own, value, "state");
  }

  writeMigrated(made: unknown): string | undefined {
    return writeJson(made, "state");
  }

  partsOf(value: unknown): IdentityTree | undefined {
    return this.#own === undefined ? undefined : partsOf(value);
  }

  canReplace(now: string, before: string): boolean {
    return this.#own === undefined ? differsInContent(now, before) : this.write(this.read(before)) === before;
  }

  carry(now: string, { form, parts }: ReadState<string>, value: unknown): { written: string; lost?: readonly string[] } {
    if (this.#own === undefined) {
      return { written: now };
    }
    const written = readJson(now);
    const known = readJson(this.write(this.read(form)) ?? "null");
    const lost = carryUnknown({ read: readJson(form), known, written, was: parts, is: value }, "state");
    return { written: writeJson(written, "state") as string, lost };
  }

  bytes(text: string): Uint8Array {
    return Buffer.from(text);
  }

  show(text: string): unknown {
    return JSON.parse(text);
  }
}

export class ProtobufEncoding implements Encoding<Uint8Array> {
  readonly contentType = PROTOBUF_TYPE;
  readonly typeUrl: string;
  readonly schema: DescMessage;

  constructor(schema: DescMessage) {
    this.typeUrl = schema.typeName;
    this.schema = schema;
  }

  open(stored: Payload): Uint8Array {
    return messageBytes(this.schema, stored);
  }

  read(bytes: Uint8Array): Message {
    // Decoded `bytes` fields are views of the input. Without a copy, an action that changes one in place would also
    // change the old state, which is needed for the comparison and after a failure.
    return fromBinary(this.schema, Buffer.isBuffer(bytes) ? Buffer.from(bytes) : bytes.slice());
  }

  write(value: unknown): Uint8Array {
    return toBinary(this.schema, create(this.schema, value as never));
  }

  writeMigrated(made: unknown): Uint8Array {
    // Pass bytes through: `create` would turn them into an empty message and lose the state.
    return made instanceof Uint8Array ? made : this.write(made);
  }

  canReplace(now: Uint8Array, before: Uint8Array): boolean {
    if (now.length >= SHALLOW_BYTES) {
      // Throws for a state that no later turn could read.
      fromBinary(this.schema, now);
    }
    const known = toBinary(this.schema, fromBinary(this.schema, before, { readUnknownFields: false }));
    return Buffer.compare(known, before) === 0;
  }

  carry(now: Uint8Array, before: ReadState<Uint8Array>): { written: Uint8Array } {
    const written = this.read(now);
    carryUnknownFields(this.schema, this.read(before.form), written);
    return { written: toBinary(this.schema, written) };
  }

  bytes(bytes: Uint8Array): Uint8Array {
    return bytes;
  }

  show(bytes: Uint8Array): unknown {
    return toJson(this.schema, this.read(bytes));
  }
}
