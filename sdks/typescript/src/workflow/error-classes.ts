/**
 * Carries the class and the fields of an error through the journal. JavaScript cannot look up a class by its name, so
 * a restored error gets its prototype when `instanceof` first tests it against that class.
 */
import type { CallboardError } from "../errors.js";
import { errorFromWire, isCallboardError } from "../errors.js";
import type { CallError } from "../gen/callboard/type/v1/type_pb.js";
import { readJson } from "../json/read.js";
import { writeJson } from "../json/write.js";
import { tag, untag } from "./values.js";

const ERROR_CLASS_BYTES_MAX = 16 * 1_024;
/** An `AggregateError` would lack its `errors`. */
const STANDARD_CLASSES = new Set(["Object", "Error", "AggregateError", "CallboardError", "ActorError"]);
const STANDARD_FIELDS = new Set(["message", "code", "reason", "retry", "retryAfterMs", "fromActor", "crashed", "metadata", "details", "replyMetadata"]);

interface Received {
  readonly wire: CallError;
  readonly description: string;
  /** An error of the operation's standard class. */
  readonly plain: object;
  /** The names of the user's classes, the most specific first. */
  classes: readonly string[];
  fields: object;
}

const received = new WeakMap<object, Received>();
const isOrdinaryInstance = Function.prototype[Symbol.hasInstance];

/** Returns the original form of an operation's error, in which it fails the run. */
export function wireErrorOf(error: object): CallError | undefined {
  return received.get(error)?.wire;
}

/** Returns the `error_class` of a thrown value. It omits fields that are too large or are not data. */
export function describeError(thrown: unknown): string {
  if (!(thrown instanceof Error) || received.has(thrown)) {
    return received.get(thrown as object)?.description ?? "";
  }
  const classes = classNames(Object.getPrototypeOf(thrown));
  const fields: unknown[] = [];
  const write = (): string => writeJson({ js: classes, fields }, "error") as string;
  const names = new Set([...Object.keys(thrown), "name"]);
  for (const name of names) {
    const isStandard = name === "name" ? STANDARD_CLASSES.has(thrown.name) : STANDARD_FIELDS.has(name) && isCallboardError(thrown);
    try {
      const field = [name, tag(Reflect.get(thrown, name))];
      if (!isStandard && Buffer.byteLength(write() + writeJson(field, name)) < ERROR_CLASS_BYTES_MAX) {
        fields.push(field);
      }
    } catch {
      // The field is a socket, a function or the like.
    }
  }
  return classes.length + fields.length === 0 ? "" : write();
}

/** Creates the error of an operation. */
export function restoreError(wire: CallError, description: string): CallboardError {
  const error = errorFromWire(wire);
  const entry: Received = { wire, description, plain: Object.create(Object.getPrototypeOf(error)), classes: [], fields: {} };
  received.set(error, entry);
  try {
    const { js, fields } = readJson(description) as { js: string[]; fields: unknown };
    entry.classes = [...js];
    entry.fields = Object.fromEntries(untag(fields) as [string, unknown][]);
  } catch {
    // There is no class, or it is that of a child in another language.
    return error;
  }
  if (entry.classes.length > 0 && !Object.hasOwn(Error, Symbol.hasInstance)) {
    Reflect.defineProperty(Error, Symbol.hasInstance, { value: hasInstance, configurable: true });
  }
  const added = Object.entries(entry.fields).filter(([name]) => !STANDARD_FIELDS.has(name));
  return Object.defineProperties(error, Object.getOwnPropertyDescriptors(Object.fromEntries(added)));
}

/** Implements `instanceof` for all subclasses of `Error`. It differs from the default only for the errors of operations. */
function hasInstance(this: { prototype: object }, value: any): boolean {
  if (isOrdinaryInstance.call(this, value)) {
    return true;
  }
  const entry = received.get(value);
  if (entry === undefined || isOrdinaryInstance.call(this, entry.plain)) {
    return entry !== undefined;
  }
  const [name] = classNames(this.prototype);
  if (name === undefined || !entry.classes.includes(name)) {
    return false;
  }
  // Only code that asks for the class sees that class's own `code` or `reason`.
  Object.defineProperties(Object.setPrototypeOf(value, this.prototype), Object.getOwnPropertyDescriptors(entry.fields));
  return true;
}

function classNames(prototype: object | null): string[] {
  const name = prototype?.constructor?.name;
  return name === undefined || STANDARD_CLASSES.has(name) ? [] : [name, ...classNames(Object.getPrototypeOf(prototype))];
}
