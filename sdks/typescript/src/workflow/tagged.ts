/** Writes each part of a value that JSON cannot represent as `{"$": [KIND, CONTENT]}`. Journals store this form, so it must not change. */
import { types } from "node:util";

import { isPlain } from "../json/plain.js";
import { writeJson } from "../json/write.js";

interface TagOptions {
  /** For comparisons: sorts keys, sets and maps, and ignores undefined properties and those of arrays. */
  readonly sorts?: boolean;
  /** Selects the properties to leave out. */
  readonly omits?: (name: string, value: unknown) => boolean;
  /** Converts an error to JSON. */
  readonly writeError?: (error: Error) => unknown;
}

/** The typed arrays that are stored as lists of numbers. */
const NUMBER_ARRAYS = [Int8Array, Uint8ClampedArray, Int16Array, Uint16Array, Int32Array, Uint32Array, Float32Array, Float64Array, BigInt64Array, BigUint64Array];

const READERS = new Map<string, (content: any) => unknown>([
  ["undefined", () => undefined],
  ["number", Number],
  ["bigint", BigInt],
  ["Date", (text) => new Date(text)],
  ["URL", (text) => new URL(text)],
  ["Buffer", (text) => Buffer.from(text, "base64")],
  ["Uint8Array", (text) => new Uint8Array(Buffer.from(text, "base64"))],
  ["ArrayBuffer", (text) => new Uint8Array(Buffer.from(text, "base64")).buffer],
  ...NUMBER_ARRAYS.map((type) => [type.name, (items: unknown) => Reflect.construct(type, [items])] as const),
  ["Array", ([items, properties]) => Object.defineProperties(items, Object.getOwnPropertyDescriptors(properties))],
  ["Set", (items) => new Set(items)],
  ["Map", (entries) => new Map(entries)],
  ["Object", Object.fromEntries],
]);

/** Replaces the parts that JSON cannot represent. Leaves other classes in place, so that the JSON writer rejects them. */
export function tag(value: unknown, options: TagOptions = {}): unknown {
  const special = (kind: string, content: unknown): object => ({ $: [kind, content] });
  const items = (from: Iterable<unknown>): any[] => {
    const tagged = Array.from(from, (item) => tag(item, options));
    return options.sorts ? tagged.map((item) => [writeJson(item, "argument") ?? "", item] as const).sort(([a], [b]) => (a < b ? -1 : 1)).map(([, item]) => item) : tagged;
  };
  if (value === undefined || typeof value === "bigint" || (typeof value === "number" && !Number.isFinite(value))) return special(typeof value, String(value));
  if (Array.isArray(value)) {
    const tagged = Array.from(value, (item) => tag(item, options));
    const names = options.sorts ? [] : propertyNames(value);
    return names.length === 0 ? tagged : special("Array", [tagged, tag(Object.fromEntries(names.map((name) => [name, Reflect.get(value, name)])), options)]);
  }
  if (types.isDate(value)) return special("Date", value.toJSON() ?? "");
  if (value instanceof URL) return special("URL", value.href);
  if (types.isUint8Array(value)) return special(Buffer.isBuffer(value) ? "Buffer" : "Uint8Array", Buffer.from(value).toString("base64"));
  if (types.isArrayBuffer(value)) return special("ArrayBuffer", Buffer.from(value).toString("base64"));
  if (types.isTypedArray(value) && READERS.has(value.constructor.name)) return special(value.constructor.name, tag([...value]));
  if (options.writeError && value instanceof Error) return special("Error", options.writeError(value));
  if (types.isSet(value)) return special("Set", items(value));
  if (types.isMap(value)) return special("Map", items(value as Map<unknown, unknown>));
  if (!isPlain(value)) return value;
  const entries = items(Object.entries(value).filter(([name, item]) => !(options.sorts && item === undefined) && !options.omits?.(name, item)));
  return Object.hasOwn(value, "$") ? special("Object", entries) : Object.fromEntries(entries);
}

/** Returns true if an array at any depth of a JSON value has properties, which JSON drops. */
export function hasArrayProperties(value: unknown): boolean {
  if (Array.isArray(value)) {
    return propertyNames(value).length > 0 || value.some(hasArrayProperties);
  }
  return isPlain(value) && Object.values(value).some(hasArrayProperties);
}

/** Omits the `input` of a regular expression's match, because each match would store the whole text. */
function propertyNames(array: unknown[]): string[] {
  return Object.keys(array).slice(array.length).filter((name) => name !== "input" || !("groups" in array));
}

/** The inverse of `tag`. */
export function untag(json: unknown, readError?: (content: any) => unknown): unknown {
  if (!isPlain(json)) {
    return Array.isArray(json) ? json.map((item) => untag(item, readError)) : json;
  }
  if (!("$" in json)) {
    return Object.fromEntries(Object.entries(json).map(([name, item]) => [name, untag(item, readError)]));
  }
  const [kind, content] = json.$ as [string, unknown];
  if (kind === "Error" && readError) {
    return readError(content);
  }
  const read = READERS.get(kind);
  if (read === undefined) {
    throw new TypeError(`it contains a ${kind}, which needs a newer SDK`);
  }
  return read(untag(content, readError));
}
