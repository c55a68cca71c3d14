/** Codecs for common types that JSON cannot represent. They use the encoding that all SDKs share (sdks/JSON.md). */
import type { ValueCodec } from "../codec.js";
import { messageOf } from "../errors.js";
import { ExactNumber } from "./exact-number.js";
import { orderedKeys, setKeyOrder } from "./key-order.js";
import { formatTimestamp, parseTimestamp } from "./timestamp.js";

type JsonObject = Readonly<Record<string, unknown>>;

/** The codecs of a map's keys and values. */
interface MapCodecs<K, V> {
  /** The codec of the keys. Default: keys must be strings. */
  readonly keys?: ValueCodec<K>;
  /** The codec of the values. Default: values must be JSON-compatible. */
  readonly values?: ValueCodec<V>;
}

/**
 * Encodes a `Map` as an object: `codecs.map({ keys: codecs.number, values: codecs.date })`. Keys that are not strings
 * need a codec. The map keeps its order.
 */
function mapCodec<K extends string = string, V = unknown>(how?: MapCodecs<K, V>): ValueCodec<Map<K, V>>;
function mapCodec<K, V = unknown>(how: MapCodecs<K, V> & { readonly keys: ValueCodec<K> }): ValueCodec<Map<K, V>>;
function mapCodec<K, V>({ keys, values }: MapCodecs<K, V> = {}): ValueCodec<Map<K, V>> {
  return {
    encode(map) {
      const members = new Map(
        [...plain(map, "Map")].map(([key, value]) => {
          const name = keyText(keys === undefined ? key : keys.encode(key), keys !== undefined);
          return [name, withPath(`.${name}`, () => (values === undefined ? valueOf(value) : values.encode(value)))];
        }),
      );
      if (members.size < map.size) {
        throw new TypeError("Two keys of the map encode to the same string.");
      }
      const object = Object.fromEntries(members);
      setKeyOrder(object, [...members.keys()]);
      return object;
    },
    decode(json) {
      const object = objectOf(json);
      return new Map(
        orderedKeys(object).map((key) =>
          withPath(`.${key}`, () => [
            (keys === undefined ? key : keys.decode(key)) as K,
            (values === undefined ? object[key] : values.decode(object[key])) as V,
          ]),
        ),
      );
    },
  };
}

/** Ready-made codecs, for `codec`, `perAction` and `defineChannel`. */
export const codecs = {
  /**
   * Encodes a `Date` as an ISO 8601 string, such as `"2026-12-18T09:30:00.123Z"`. A decoded `Date` is encoded again with
   * any digits beyond milliseconds.
   */
  date: {
    encode(date: Date): string {
      if (typeof (date as Partial<Date> | null | undefined)?.toISOString !== "function") {
        return invalid(date, "a Date");
      }
      return Number.isNaN(date.valueOf()) ? invalid(date, "a valid timestamp") : formatTimestamp(date);
    },
    decode(json: unknown): Date {
      const date = typeof json === "string" ? parseTimestamp(json) : "invalid";
      if (date === "no time zone") {
        return invalid(json, 'a valid timestamp: it has no time zone; append "Z" or an offset such as "+01:00"');
      }
      return date === "invalid" ? invalid(json, "a valid timestamp") : date;
    },
  },
  /** Encodes a `Uint8Array` as base64. */
  bytes: {
    encode: (bytes: Uint8Array) => Buffer.from(bytes).toString("base64"),
    decode: (json: unknown): Uint8Array =>
      typeof json === "string" && BASE64.test(json) && json.replace(/=+$/, "").length % 4 !== 1
        ? new Uint8Array(Buffer.from(json, "base64"))
        : invalid(json, "base64"),
  },
  /** Encodes a `bigint` of any size as a JSON integer. */
  bigint: {
    encode: (value: bigint) => (Number.isSafeInteger(Number(value)) ? Number(value) : value),
    decode: (json: unknown): bigint =>
      typeof json === "bigint" || Number.isInteger(json) || (typeof json === "string" && /^-?\d+$/.test(json))
        ? BigInt(json as number)
        : invalid(json, "an integer"),
  },
  /** Encodes a decimal as a string with all its digits, such as `"12.50"`. Also decodes JSON numbers. */
  decimal: {
    encode: (text: string) => new ExactNumber(text).toString(),
    decode: (json: unknown): string =>
      ["string", "number", "bigint"].includes(typeof json) || json instanceof ExactNumber
        ? new ExactNumber(String(json)).toString()
        : invalid(json, "a decimal"),
  },
  /** Converts a `number`. Use it for numeric map keys. */
  number: {
    encode: (value: number) => value,
    decode(json: unknown): number {
      const text = typeof json === "object" && !(json instanceof ExactNumber) ? "" : String(json).trim();
      const value = text === "" ? Number.NaN : Number(text);
      if (/^-?\d+$/.test(text) && String(value) !== text && !Number.isSafeInteger(value)) {
        return invalid(json, "a number that JavaScript can hold exactly: use codecs.bigint");
      }
      return Number.isFinite(value) ? (typeof json === "number" ? json : value) : invalid(json, "a number");
    },
  },
  /** Encodes an array whose elements need a codec. */
  list: <T>(elements: ValueCodec<T>): ValueCodec<T[]> => ({
    encode: (list) => Array.from(list, (element, index) => withPath(`[${index}]`, () => elements.encode(element))),
    decode: (json) => arrayOf(json).map((element, index) => withPath(`[${index}]`, () => elements.decode(element))),
  }),
  /** Encodes a `Set` as an array. */
  set: <T = string>(elements?: ValueCodec<T>): ValueCodec<Set<T>> => ({
    encode: (set) => [...plain(set, "Set")].map((element) => (elements === undefined ? element : elements.encode(element))),
    decode: (json) => new Set(elements === undefined ? (arrayOf(json) as T[]) : codecs.list(elements).decode(json)),
  }),
  map: mapCodec,
  /**
   * Encodes an object in which some fields need codecs: `codecs.object<Event>({ at: codecs.date })`. All other fields
   * are passed through, including those that this version of the code does not know.
   */
  object: <T extends object>(members: { readonly [K in keyof T]?: ValueCodec<NonNullable<T[K]>> }): ValueCodec<T> => {
    const convert = (from: JsonObject, how: "encode" | "decode"): JsonObject => {
      const to: Record<string, unknown> = { ...from };
      for (const [name, codec] of Object.entries(members) as [string, ValueCodec<unknown>][]) {
        const value = from[name];
        if (value !== undefined && value !== null) {
          to[name] = withPath(`.${name}`, () => codec[how](value));
        }
      }
      return to;
    };
    return {
      encode: (value) => convert(value as JsonObject, "encode"),
      decode: (json) => convert(objectOf(json), "decode") as T,
    };
  },
} as const;

/**
 * Rejects subclasses of `Map` and `Set`, such as a bounded cache. Compares names, because a test runner may have its
 * own `Map` and `Set` classes.
 */
function plain<T extends object>(collection: T, name: "Map" | "Set"): T {
  const className = collection.constructor.name;
  if (className !== name && Object.prototype.toString.call(collection) === `[object ${name}]`) {
    throw new TypeError(`a ${className} would be decoded as a plain ${name}; write a codec for it`);
  }
  return collection;
}

/** Rejects an undefined map value, because JSON would drop its key. */
function valueOf(value: unknown): unknown {
  return value === undefined ? invalid(value, "a JSON value: use null, or delete the key") : value;
}

/**
 * Converts a map key to a string. Rejects other key types without a codec, because they would be decoded as strings.
 */
function keyText(key: unknown, hasCodec: boolean): string {
  return typeof key === "string" || hasCodec
    ? String(key)
    : invalid(key, "a string, and other map keys need a codec: use codecs.map({ keys: codecs.number })");
}

const BASE64 = /^[\w+/-]*={0,2}$/;

function invalid(json: unknown, what: string): never {
  throw new TypeError(`${typeof json === "string" ? JSON.stringify(json) : String(json)} is not ${what}`);
}

function arrayOf(json: unknown): readonly unknown[] {
  return Array.isArray(json) ? json : invalid(json, "a list");
}

function objectOf(json: unknown): JsonObject {
  return typeof json === "object" && json !== null && !Array.isArray(json) ? (json as JsonObject) : invalid(json, "an object");
}

/** Runs a conversion, and prefixes the message of any error with the path. */
function withPath<T>(place: string, convert: () => T): T {
  try {
    return convert();
  } catch (error) {
    const why = messageOf(error);
    // An error from a nested value already starts with its own path.
    throw new TypeError(`${place}${/^[.[]/.test(why) ? "" : ": "}${why}`, { cause: error });
  }
}
