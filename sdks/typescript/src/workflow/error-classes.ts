/**
 * Carries the class and the fields of an error through the journal. JavaScript cannot look up a class by its name, so
 * a restored error gets its prototype when `instanceof` first tests it against that class.
 */
import { fromBinary, toBinary } from "@bufbuild/protobuf";

import { errorFromWire, errorToWire, isCallboardError } from "../errors.js";
import type { CallError } from "../gen/callboard/type/v1/type_pb.js";
import { CallErrorSchema } from "../gen/callboard/type/v1/type_pb.js";
import { readJson } from "../json/read.js";
import { writeJson } from "../json/write.js";
import { currentOrigin } from "../turn/unawaited-errors.js";
import type { ErrorChanges } from "./error-changes.js";
import type { Stored, StoredObject } from "./error-fields.js";
import { classNames, ERROR_CLASS_BYTES_MAX, ErrorWriter, STANDARD_FIELDS } from "./error-fields.js";
import { untag } from "./tagged.js";

/** A handler for any `CallboardError` decides by these fields. Only code that asks for a class sees that class's own. */
const OPERATION_FIELDS = new Set(["name", ...STANDARD_FIELDS]);
const HIDDEN_FIELDS = new Set(["message", "cause", "_zod"]);
const NO_CLASS: StoredObject = { js: [], fields: [], missing: [] };

interface Received {
  readonly wire: CallError | undefined;
  readonly stored: StoredObject;
  /** An error of the standard class. */
  readonly plain: object;
  /** Set for the error of an operation. */
  readonly changes: ErrorChanges | undefined;
  /** The kind of class that `instanceof` has matched. */
  matched?: "own" | "standard";
}

const received = new WeakMap<object, Received>();
const isOrdinaryInstance = Function.prototype[Symbol.hasInstance];

/** Returns the original form of an operation's error, in which it fails the run. */
export function wireErrorOf(error: object): CallError | undefined {
  return received.get(error)?.wire;
}

/** Returns the `error_class` of a thrown value. */
export function describeError(thrown: unknown): string {
  if (typeof thrown !== "object" || thrown === null) {
    return "";
  }
  const stored = received.get(thrown)?.stored ?? new ErrorWriter(storeError).error(thrown);
  const text = stored.js?.length || stored.fields.length || stored.missing.length ? (writeJson(stored, "error") as string) : "";
  return Buffer.byteLength(text) > ERROR_CLASS_BYTES_MAX ? "" : text;
}

/** Creates the error of an operation. */
export function restoreError(wire: CallError, description: string, changes: ErrorChanges): Error {
  try {
    return createError(wire, { ...(readJson(description) as StoredObject), hidesOwn: true }, changes);
  } catch {
    // There is no class, or it is that of a child in another language.
    return createError(wire, NO_CLASS);
  }
}

/** Describes an error that is part of a value or of another error. */
export function storeError(error: Error, writer: ErrorWriter = new ErrorWriter(storeError)): StoredObject {
  const stored = received.get(error)?.stored ?? writer.error(error);
  const wire = wireErrorOf(error) ?? (isCallboardError(error) ? errorToWire(error, error.fromActor) : undefined);
  const hidesOwn = stored.hidesOwn === true && received.get(error)?.matched !== "own";
  return wire === undefined ? stored : { ...stored, hidesOwn, wire: Buffer.from(toBinary(CallErrorSchema, wire)).toString("base64") };
}

/** The inverse of `storeError`, also for the fields of an error. */
export function restore(stored: Stored, changes?: ErrorChanges): unknown {
  if ("value" in stored) return untag(stored.value);
  if ("items" in stored) return stored.items.map((item) => restore(item, changes));
  if (stored.js === undefined) return addFields({}, stored.fields, stored.missing, changes);
  return createError(stored.wire === undefined ? undefined : fromBinary(CallErrorSchema, Buffer.from(stored.wire, "base64")), stored, changes);
}

function createError(wire: CallError | undefined, stored: StoredObject, changes?: ErrorChanges): Error {
  const error = wire === undefined ? new Error() : errorFromWire(wire);
  const entry: Received = { wire, stored, changes, plain: Object.create(Object.getPrototypeOf(error)) };
  received.set(error, entry);
  for (const base of stored.js?.length || stored.fields.length ? [Error, DOMException] : []) {
    if (!Object.hasOwn(base, Symbol.hasInstance)) {
      Reflect.defineProperty(base, Symbol.hasInstance, { value: hasInstance, configurable: true });
    }
  }
  const hidden = stored.hidesOwn ? stored.fields.filter(([name]) => OPERATION_FIELDS.has(name)) : [];
  if (stored.hidesOwn) {
    // The inherited `toString` would count as a read of the name.
    const { name } = error;
    const toString = (): string => (entry.matched === "own" ? Object.getPrototypeOf(error).toString.call(error) : `${name}: ${error.message}`);
    Object.defineProperty(error, "toString", { value: toString, writable: true, configurable: true });
    Object.defineProperty(error, "own", { value: addFields({}, hidden, []), writable: true, configurable: true });
  }
  // The operation's message contains the exception's, so only the other fields can mislead.
  hidden.forEach(([name]) => name === "message" || warnOnRead(error, name, entry));
  return addFields(error, stored.fields.filter((field) => !hidden.includes(field)), stored.missing, changes);
}

/** Reports a read of the operation's field by a handler that has tested for no class, and so may mean the exception's. */
function warnOnRead(error: Error, name: string, entry: Received): void {
  let value: unknown = Reflect.get(error, name);
  const get = (): unknown => {
    if (entry.matched === undefined) {
      const advice = `For the exception's own value, read error.own.${name}, or first test for its class with instanceof. Otherwise, first call isCallboardError.`;
      currentOrigin()?.branches?.warn("AMBIGUOUS_FIELD", `The function reads "${name}" of a step's error, and gets the value of the operation. ${advice}`);
    }
    return value;
  };
  Object.defineProperty(error, name, { get, set: (next) => void (value = next) });
}

function addFields<T extends object>(owner: T, fields: StoredObject["fields"], missing: readonly string[], changes?: ErrorChanges): T {
  const define = (name: string, value: unknown): void =>
    void Object.defineProperty(owner, name, { value, enumerable: !(received.has(owner) && HIDDEN_FIELDS.has(name)), writable: true, configurable: true });
  fields.forEach(([name, field]) => define(name, restore(field, changes)));
  // `JSON.stringify` and `await` look for these two methods in every object.
  for (const name of missing.filter((name) => !(name in owner) && name !== "toJSON" && name !== "then")) {
    Object.defineProperty(owner, name, { get: () => warnOfMissing(name), set: (value) => define(name, value), configurable: true });
  }
  return owner;
}

/** It does not throw, because a handler may be correct without the field. */
function warnOfMissing(name: string): void {
  const problem = `The function reads the field "${name}" of an error, which was not stored because it is too large, is not data or may be a credential.`;
  currentOrigin()?.branches?.warn("FIELD_NOT_STORED", `${problem} Catch the error inside the step, and return or throw the values that you need.`);
}

/** Implements `instanceof` for all subclasses of `Error`. It differs from the default only for restored errors. */
function hasInstance(this: { prototype: object }, value: any): boolean {
  const entry = received.get(value);
  if (entry !== undefined && this !== Error && isOrdinaryInstance.call(this, entry.plain)) {
    entry.matched ??= "standard";
  }
  if (isOrdinaryInstance.call(this, value)) {
    return true;
  }
  if (entry === undefined || isOrdinaryInstance.call(this, entry.plain)) {
    return entry !== undefined;
  }
  const { js, fields, missing } = entry.stored;
  const [className] = classNames(this.prototype);
  if (className === undefined || !js?.includes(className)) {
    if (className !== undefined) {
      entry.changes?.onMismatch(entry.stored);
    }
    return false;
  }
  entry.matched = "own";
  // A getter of the class may be able to compute a missing field.
  missing.filter((name) => name in this.prototype && Object.getOwnPropertyDescriptor(value, name)?.get).forEach((name) => delete value[name]);
  addFields(Object.setPrototypeOf(value, this.prototype), fields.filter(([name]) => OPERATION_FIELDS.has(name)), []);
  entry.changes?.onMatch(entry.stored, this.prototype);
  return true;
}
