/**
 * Encodes values as JSON without loss. A value that JSON would drop or change is rejected, with its path and a
 * suggested alternative. sdks/JSON.md specifies the encoding that all SDKs share.
 */
import { ExactNumber } from "./exact-number.js";
import { orderedKeys, recordedKeyOrder } from "./key-order.js";
import { isPlain } from "./plain.js";

/** How deep objects and arrays may be nested. */
const DEPTH_MAX = 2_000;
/** The depth at which the check for circular references starts. */
const CYCLE_CHECK_DEPTH = 100;
/** `JSON.stringify` writes integers of this size and above with an exponent. */
const EXPONENT_FROM = 1e21;

/**
 * Encodes a value as JSON text. Returns undefined for undefined, which means "no value".
 *
 * @param name The root of the path in error messages, such as "state" or "argument".
 * @throws TypeError if a part of the value would not survive a round trip.
 */
export function writeJson(value: unknown, name: string): string | undefined {
  if (value === undefined) {
    return undefined;
  }
  const check = new JsonValidator(name);
  check.visit(value);
  // Fast path: `JSON.stringify` encodes almost all values correctly.
  return check.native ? JSON.stringify(value) : render(value);
}

/** Walks a value and throws for anything that JSON cannot represent. */
class JsonValidator {
  /** True as long as `JSON.stringify` would encode every visited value exactly. */
  native = true;
  readonly #name: string;
  readonly #path: (string | number)[] = [];
  readonly #parents: object[] = [];

  constructor(name: string) {
    this.#name = name;
  }

  visit(value: unknown): void {
    switch (typeof value) {
      case "string":
      case "boolean":
        return;
      case "number":
        return this.#number(value);
      case "object":
        return value === null ? undefined : this.#object(value);
      case "bigint":
        return this.#bigint(value);
      case "function":
        return this.#refuse("a function", "remove it, and put behaviour in the actor's actions");
      case "symbol":
        return this.#refuse("a symbol", "use a string");
      default:
        return this.#refuse("undefined", "use null, or omit it");
    }
  }

  #number(value: number): void {
    if (!Number.isFinite(value)) {
      this.#refuse(String(value), "use null or a string");
    }
    this.native &&= !needsSpecialForm(value);
  }

  #bigint(value: bigint): void {
    if (Number.isSafeInteger(Number(value))) {
      this.#refuse(
        `the bigint ${value}n`,
        "use a number, because an integer of this size would be decoded as a number. To keep bigints of any size, give the type a codec",
      );
    }
    this.native = false;
  }

  #object(value: object): void {
    if (value instanceof ExactNumber) {
      this.native = false;
      return;
    }
    const depth = this.#parents.length;
    if (depth >= CYCLE_CHECK_DEPTH) {
      this.#tooDeep(value);
    }
    this.#parents.push(value);
    if (Array.isArray(value)) {
      // Iterate by index, so that holes in a sparse array are rejected like undefined elements.
      for (let index = 0; index < value.length; index += 1) {
        this.#path.push(index);
        this.visit(value[index]);
        this.#path.pop();
      }
    } else {
      if (!isPlain(value)) {
        this.#refuse(...describe(value));
      }
      const keys = Object.keys(value);
      this.native &&= recordedKeyOrder(value, keys) === undefined;
      for (const key of keys) {
        const member = (value as Record<string, unknown>)[key];
        if (member !== undefined) {
          this.#path.push(key);
          this.visit(member);
          this.#path.pop();
        }
      }
    }
    this.#parents.pop();
  }

  #tooDeep(value: object): void {
    const at = this.#parents.indexOf(value);
    if (at >= 0) {
      const repeatIndex = this.#parents.indexOf(value, at + 1);
      this.#path.length = repeatIndex < 0 ? this.#path.length : repeatIndex;
      this.#refuse("an object that contains itself", "store a key instead of the reference");
    }
    if (this.#parents.length >= DEPTH_MAX) {
      this.#path.length = 5;
      this.#refuse(`nested more than ${DEPTH_MAX} deep`, "use an array instead of a linked chain");
    }
  }

  #refuse(what: string, instead: string): never {
    const path = this.#path.map((part) =>
      typeof part === "number" ? `[${part}]` : /^[\p{L}_$][\p{L}\p{N}_$]*$/u.test(part) ? `.${part}` : `[${JSON.stringify(part)}]`,
    );
    throw new TypeError(`${this.#name}${path.join("")} is ${what}, which JSON cannot represent: ${instead}.`);
  }
}

const CODEC = "or give the type a codec";

/** Returns a description of an unsupported object and a suggested alternative, for an error message. */
function describe(value: object): [what: string, instead: string] {
  const tag = Object.prototype.toString.call(value).slice(8, -1);
  switch (tag) {
    case "Map":
      return ["a Map", `use Object.fromEntries(map), ${CODEC}`];
    case "Set":
      return ["a Set", `use [...set], ${CODEC}`];
    case "Date":
      return ["a Date", `use date.toISOString(), ${CODEC}`];
    case "Promise":
      return ["a promise", "await it"];
    case "RegExp":
      return ["a RegExp", "use its source"];
    case "Error":
      return ["an Error", "use its message"];
    default:
      break;
  }
  if (ArrayBuffer.isView(value) || tag.endsWith("ArrayBuffer")) {
    return [`a ${tag}`, `use a base64 string, ${CODEC}`];
  }
  const { name = "" } = (value.constructor ?? {}) as { name?: string };
  return [`an object of the class ${name || "?"}`, `use a plain object such as { ...value }, ${CODEC}`];
}

/** Returns true if the output of `JSON.stringify` would not be decoded as the same `number`. */
function needsSpecialForm(value: number): boolean {
  return Number.isInteger(value)
    ? (!Number.isSafeInteger(value) && Math.abs(value) < EXPONENT_FROM) || Object.is(value, -0)
    : false;
}

/** Encodes a validated value recursively. This is the slow path. */
function render(value: unknown): string {
  if (typeof value === "bigint" || value instanceof ExactNumber) {
    return value.toString();
  }
  if (typeof value === "number") {
    // A large integer in plain digits would be decoded as a bigint. With an exponent, every SDK decodes it as a float.
    return needsSpecialForm(value) ? (value === 0 ? "-0" : value.toExponential()) : String(value);
  }
  if (Array.isArray(value)) {
    return `[${value.map(render).join(",")}]`;
  }
  if (typeof value === "object" && value !== null) {
    const fields = value as Record<string, unknown>;
    const keys = orderedKeys(value).filter((key) => fields[key] !== undefined);
    return `{${keys.map((key) => `${JSON.stringify(key)}:${render(fields[key])}`).join(",")}}`;
  }
  return JSON.stringify(value);
}
