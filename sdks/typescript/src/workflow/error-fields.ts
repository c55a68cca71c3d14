/** Describes an error for the journal: its classes, fields and causes. */
import { isCallboardError } from "../errors.js";
import { isPlain } from "../json/plain.js";
import { writeJson } from "../json/write.js";
import { tag } from "./tagged.js";

/** An error, or an object of which only some fields are data. */
export interface StoredObject {
  /** The names of an error's own classes, the most specific first. */
  readonly js?: readonly string[];
  /** The protobuf form of a nested `CallboardError`, in base64. */
  readonly wire?: string;
  /** Set for an operation's error that no `instanceof` has matched with one of its own classes. */
  readonly hidesOwn?: boolean;
  readonly fields: (readonly [string, Stored])[];
  /** The names of the fields that are too large or are not data. */
  readonly missing: string[];
}

export type Stored = { readonly value: unknown } | { readonly items: readonly Stored[] } | StoredObject;

export const ERROR_CLASS_BYTES_MAX = 16 * 1_024;
const DEPTH_MAX = 8;
/** Matches the fields of a response that can hold cookies or keys. */
const CREDENTIAL_FIELD = /(headers?|url)$/i;
/** Matches the names that usually hold credentials, at any depth. */
const CREDENTIAL_NAME = /(authorization|cookies?|credentials?|password|secret|token|(api|access|private|secret).?key|dsn|connection.?string)$|^_?auth$/i;
/** The number of fields that are examined in one error, at all depths. */
const FIELDS_MAX = 1_000;
const STANDARD_CLASSES = new Set(["Object", "Error", "CallboardError", "ActorError"]);
export const STANDARD_FIELDS = new Set(["message", "code", "reason", "retry", "retryAfterMs", "fromActor", "crashed", "metadata", "details", "replyMetadata"]);
/** HTTP clients keep credentials in these fields, so their objects are not stored. */
const REQUEST_FIELDS = new Set(["config", "options", "request", "req"]);

/** Describes one thrown value. */
export class ErrorWriter {
  readonly #nested: (error: Error, writer: ErrorWriter) => StoredObject;
  readonly #ancestors = new Set<unknown>();
  #fieldCount = 0;

  constructor(nested: (error: Error, writer: ErrorWriter) => StoredObject) {
    this.#nested = nested;
  }

  error(thrown: object): StoredObject {
    const isOmitted = (name: string): boolean =>
      name === "stack" ||
      // Programs wrap an exception in an `ActorError` to keep its secrets inside the host.
      (name === "cause" && isCallboardError(thrown)) ||
      (name === "name" && STANDARD_CLASSES.has((thrown as Error).name)) ||
      (STANDARD_FIELDS.has(name) && isCallboardError(thrown));
    const names = new Set([...["name", "message"].filter((name) => name in thrown), ...fieldNames(thrown)]);
    const js = classNames(Object.getPrototypeOf(thrown));
    const stored = this.#fill({ js, fields: [], missing: [] }, thrown, [...names].filter((name) => !isOmitted(name)));
    // Code that recognises an `AggregateError` relies on its `errors`.
    return stored.missing.includes("errors") ? { ...stored, js: js.filter((name) => name !== "AggregateError") } : stored;
  }

  #fill(stored: StoredObject, owner: any, names: readonly string[]): StoredObject {
    const { fields, missing } = stored;
    this.#ancestors.add(owner);
    for (const name of names.slice(0, FIELDS_MAX)) {
      try {
        // Zod's `instanceof` reads the traits.
        fields.push([name, this.#field(name, name === "_zod" ? { traits: owner._zod.traits } : owner[name])]);
      } catch {
        missing.push(name);
      }
    }
    this.#ancestors.delete(owner);
    let excess = sizeOf(stored) - ERROR_CLASS_BYTES_MAX;
    for (const { field, size } of fields.map((field) => ({ field, size: sizeOf(field[1]) })).sort((a, b) => b.size - a.size)) {
      if (excess > 0) {
        excess -= size;
        fields.splice(fields.indexOf(field), 1);
        missing.push(field[0]);
      }
    }
    return stored;
  }

  /** Throws if no part of the value can be stored. */
  #field(name: string, value: unknown): Stored {
    if (++this.#fieldCount > FIELDS_MAX || this.#ancestors.size > DEPTH_MAX || this.#ancestors.has(value)) {
      throw new RangeError("The error has too many parts.");
    }
    if (value instanceof Error) {
      return this.#nested(value, this);
    }
    if (Array.isArray(value) && value.some((item) => item instanceof Error)) {
      return { items: value.map((item) => this.#field(name, item)) };
    }
    if (isCredential(name, value)) {
      throw new TypeError("The field may contain credentials.");
    }
    try {
      const whole = { value: tag(value, { omits: isCredential }) };
      if (sizeOf(whole) > ERROR_CLASS_BYTES_MAX) {
        throw new RangeError("The field is too large.");
      }
      return whole;
    } catch (error) {
      const isRecord = isPlain(value) || (name === "response" && typeof value === "object" && !(Symbol.iterator in Object(value)));
      if (!isRecord) {
        throw error;
      }
      const names = fieldNames(value as object);
      const missing = names.filter((key) => CREDENTIAL_FIELD.test(key));
      return this.#fill({ fields: [], missing }, value, names.filter((key) => !missing.includes(key)));
    }
  }
}

/** Returns the names of the classes that are not standard, the most specific first. */
export function classNames(prototype: object | null): string[] {
  return ownPrototypes(prototype).map(({ constructor }) => constructor.name);
}

function isCredential(name: string, value: unknown): boolean {
  const isObject = typeof value === "object" && value !== null;
  return CREDENTIAL_NAME.test(name) ? isObject || typeof value === "string" : isObject && !Array.isArray(value) && REQUEST_FIELDS.has(name);
}

function ownPrototypes(prototype: object | null): object[] {
  return prototype === null || STANDARD_CLASSES.has(prototype.constructor?.name ?? "Object") ? [] : [prototype, ...ownPrototypes(Object.getPrototypeOf(prototype))];
}

/** Includes getters, because the private fields that they read cannot be restored. */
function fieldNames(owner: object): string[] {
  const inherited = ownPrototypes(Object.getPrototypeOf(owner)).flatMap((prototype) => Object.entries(Object.getOwnPropertyDescriptors(prototype)));
  return [...Object.getOwnPropertyNames(owner), ...inherited.filter(([, { get }]) => get !== undefined).map(([name]) => name)];
}

function sizeOf(stored: Stored): number {
  return Buffer.byteLength(writeJson(stored, "error") as string);
}
