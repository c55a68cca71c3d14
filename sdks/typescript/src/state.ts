/** Encodes and decodes actor state, including state versions, migrations and fields that another code version wrote. */
import type { DescMessage } from "@bufbuild/protobuf";
import { clone, create, isMessage } from "@bufbuild/protobuf";

import type { Codec } from "./codec.js";
import { decodeLoosely, isNoValue, JSON_TYPE, jsonCodec, mediaType, messageBytes, payload, PROTOBUF_TYPE, protobufCodec } from "./codec.js";
import { stateUnreadable } from "./errors.js";
import type { ActorDef, ActorSettings } from "./definition.js";
import type { Payload } from "./gen/callboard/type/v1/type_pb.js";
import type { IdentityTree } from "./json/identity-tree.js";
import { copyPlain } from "./json/plain.js";
import { ProtoCompatibility } from "./proto-compatibility.js";
import { stateCodec } from "./schema.js";
import type { Encoding } from "./state-encodings.js";
import { JsonEncoding, ProtobufEncoding } from "./state-encodings.js";

/** A decoded state. `Encoding` is its encoded representation: JSON text or protobuf bytes. */
export interface ReadState<Encoding = unknown> {
  /** The decoded value that the action receives. */
  readonly value: unknown;
  /** The encoded state, after any migration. */
  readonly form: Encoding;
  /**
   * The object identities in `value`, used to distinguish modified objects from new ones. Set only if the state has a
   * codec.
   */
  readonly parts?: IdentityTree | undefined;
  /** The fields that the stored state lacked, and that `fillMissing` has added. */
  readonly filled?: readonly string[] | undefined;
}

/** An encoded state, ready to commit. */
export interface WrittenState {
  /** The encoded state; undefined if the action cleared it. */
  readonly payload: Payload | undefined;
  /** The paths of arrays and objects whose unknown fields could not be preserved; undefined if there are none. */
  readonly lost?: readonly string[];
}

/** Reads and writes the states of one type. */
export interface StateFormat {
  /**
   * Decodes a stored state, and migrates it if it has an older version.
   *
   * @throws Error that explains why the state cannot be read.
   */
  read(stored: Payload): ReadState;
  /**
   * Encodes a state, preserving the unknown fields of the state that was read.
   *
   * @param before The state that was read; undefined if the actor had none.
   * @returns Undefined if the state is unchanged.
   * @throws TypeError if the state would not survive a round trip.
   */
  write(value: unknown, before: ReadState | undefined): WrittenState | undefined;
  /** Returns a state as plain JSON, for comparison, or undefined if it cannot be encoded. */
  show(value: unknown): unknown;
}

/**
 * Returns the format of a type's states.
 *
 * @param unversioned The version to assume if the type sets no `stateVersion`.
 */
export function stateFormat(def: Pick<ActorDef, "state" | "settings"> & { readonly initial?: () => unknown }, unversioned = 0): StateFormat {
  const settings = def.settings ?? {};
  const codec = settings.schemas?.state === undefined ? settings.codec : stateCodec(settings.schemas.state);
  return def.state === undefined
    ? new VersionedFormat(new JsonEncoding(codec, settings.fillMissing === true ? def.initial : undefined), settings, unversioned)
    : new VersionedFormat(new ProtobufEncoding(def.state), settings, unversioned);
}

/** Returns a private copy of the initial state, because `initial` may return the same object for every actor. */
export function initialState(def: Pick<ActorDef, "state" | "settings">, format: StateFormat, initial: unknown): unknown {
  const schema = def.state;
  if (schema !== undefined) {
    return clone(schema, create(schema, initial as never));
  }
  if (def.settings?.codec === undefined && def.settings?.schemas?.state === undefined) {
    return copyPlain(initial);
  }
  try {
    const stored = format.write(initial, undefined)?.payload;
    return stored === undefined ? initial : format.read(stored).value;
  } catch {
    // The initial state cannot be encoded, but the action may still fix that. If it does not, the turn fails with the
    // encoding error.
    return initial;
  }
}

/**
 * Decodes a committed state for a client, whose definition of the type may be less complete than the host's.
 *
 * @throws CallboardError STATE_UNREADABLE if the state does not match the definition.
 */
export function readState(def: Pick<ActorDef, "type" | "state" | "settings">, stored: Payload | undefined): unknown {
  try {
    return isNoValue(stored) ? undefined : stateFormat(def, Infinity).read(stored).value;
  } catch (error) {
    throw stateUnreadable(def.type, error);
  }
}

/** Encodes a state as a host with the given state version would have stored it. @internal */
export function storedPayload(state: unknown, version: number, schema: DescMessage | undefined): Payload | undefined {
  if (schema !== undefined && state instanceof Uint8Array) {
    return payload(withVersion(PROTOBUF_TYPE, version), schema.typeName, state);
  }
  const codec = (schema !== undefined && isMessage(state, schema) ? protobufCodec(schema) : jsonCodec("state")) as Codec<unknown>;
  const stored = codec.encode(state);
  return stored && { ...stored, contentType: withVersion(stored.contentType, version) };
}

/**
 * Throws if the schema would misread the bytes.
 *
 * @param what The origin of the bytes, for the error message.
 */
export function requireCompatible(schema: DescMessage, bytes: Uint8Array, what: string): void {
  const { problem } = new ProtoCompatibility(schema, bytes);
  if (problem !== undefined) {
    throw new Error(
      `${what}, and the current ${schema.typeName} would misread it: ${problem}; increase stateVersion and define ` +
        "migrateBytes(bytes, fromVersion), which must parse the bytes with the old message type and return the new message",
    );
  }
}

/** Adds a state version to a content type. @internal */
export function withVersion(contentType: string, version: number): string {
  return version === 0 ? contentType : `${contentType}; version=${version}`;
}

class VersionedFormat<Written extends string | Uint8Array> implements StateFormat {
  readonly #form: Encoding<Written>;
  readonly #version: number;
  readonly #migrate: ActorSettings["migrate"];
  readonly #migrateBytes: ActorSettings["migrateBytes"];
  readonly #contentType: string;

  constructor(form: Encoding<Written>, { stateVersion, migrate, migrateBytes }: ActorSettings, unversioned: number) {
    this.#form = form;
    this.#version = stateVersion ?? unversioned;
    this.#migrate = migrate;
    this.#migrateBytes = migrateBytes;
    this.#contentType = withVersion(form.contentType, stateVersion ?? 0);
  }

  read(stored: Payload): ReadState<Written> {
    const version = versionOf(stored);
    if (version > this.#version) {
      throw new Error(`it has version ${version}, but this code supports only states up to version ${this.#version}`);
    }
    const current = version < this.#version ? this.#migrated(stored, version) : this.#form.open(stored);
    const filled = this.#form.fill?.(current);
    const form = filled?.text ?? current;
    const value = this.#form.read(form);
    return { value, form, parts: this.#form.partsOf?.(value), filled: filled?.names };
  }

  write(value: unknown, before: ReadState<Written> | undefined): WrittenState | undefined {
    const now = this.#form.write(value);
    if (now === undefined) {
      return before === undefined ? undefined : { payload: undefined };
    }
    // Filled fields are stored even without a change, because `initial` may return other values the next time.
    const mayBeUnchanged = before !== undefined && before.filled === undefined;
    if (mayBeUnchanged && isSame(now, before.form)) {
      return undefined;
    }
    const replaces = before === undefined || this.#form.canReplace(now, before.form);
    // Compare with the re-encoded old state too: another SDK may format the same state differently, for example with
    // spaces.
    if (mayBeUnchanged && !replaces && isSame(now, this.#form.write(this.#form.read(before.form)))) {
      return undefined;
    }
    this.#form.requireFilled?.(now);
    if (replaces) {
      return { payload: this.#payload(now) };
    }
    const { written, lost = [] } = this.#form.carry(now, before, value);
    return { payload: this.#payload(written), ...(lost.length > 0 && { lost }) };
  }

  show(value: unknown): unknown {
    try {
      const written = this.#form.write(value);
      return written === undefined ? undefined : this.#form.show(written);
    } catch {
      return undefined;
    }
  }

  #migrated(stored: Payload, version: number): Written {
    const migrate = this.#migrate;
    const migrateBytes = this.#migrateBytes;
    const { schema } = this.#form;
    // If both migrations are set, a JSON state goes to `migrate`. Such a state dates from before the type switched to
    // protobuf.
    if (migrateBytes !== undefined && (migrate === undefined || mediaType(stored.contentType) !== JSON_TYPE)) {
      const result = this.#resultOf("migrateBytes", version, () => migrateBytes(stored.data, version));
      if (schema !== undefined) {
        requireCompatible(
          schema,
          this.#form.bytes(result),
          `migrateBytes returned a state of version ${version} unconverted`,
        );
      }
      return result;
    }
    // Skip the schema check for a client whose definition has no state version. Such a client reads states of all
    // versions, and newer states may have fields that its schema lacks.
    const isOlder = Number.isFinite(this.#version);
    if (schema !== undefined && isOlder && (migrate === undefined || stored.typeUrl === schema.typeName)) {
      requireCompatible(schema, messageBytes(schema, stored), `it has version ${version}`);
    }
    if (migrate === undefined) {
      return this.#form.open(stored);
    }
    const raw = rawOf(stored, this.#form);
    return this.#resultOf("migrate", version, () => migrate(raw, version));
  }

  #resultOf(name: string, version: number, migration: () => unknown): Written {
    let written: Written | undefined;
    try {
      const migrated = migration();
      written = migrated === undefined ? undefined : this.#form.writeMigrated(migrated);
    } catch (error) {
      throw new Error(`${name} failed on a state of version ${version}: ${String(error)}`, { cause: error });
    }
    if (written === undefined) {
      throw new Error(`${name} returned nothing for a state of version ${version}`);
    }
    return written;
  }

  #payload(written: Written): Payload {
    return payload(this.#contentType, this.#form.typeUrl, this.#form.bytes(written));
  }
}

function isSame(a: string | Uint8Array, b: string | Uint8Array | undefined): boolean {
  return typeof a === "string" || typeof b === "string" || b === undefined ? a === b : Buffer.compare(a, b) === 0;
}

/** Returns the version parameter of a payload's content type, or 0 if it has none. */
function versionOf({ contentType }: Payload): number {
  return contentType.includes(";") ? Number(/;\s*version="?(\d+)/i.exec(contentType)?.[1] ?? 0) : 0;
}

/** Returns the input of `migrate`: the stored JSON, a message of the current type, or otherwise the raw bytes. */
function rawOf<Written>(stored: Payload, form: Encoding<Written>): unknown {
  return form.typeUrl !== "" && stored.typeUrl === form.typeUrl ? form.read(form.open(stored)) : decodeLoosely(stored);
}
