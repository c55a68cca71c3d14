/** Reads and writes JSON without rounding numbers. Exact numbers pass through the built-in JSON as marked strings. */
import { ExactNumber } from "../json/exact-number.js";

const MAYBE_INEXACT = /[:,[\s]-?(?:[\d.]{16}|[\d.]+e[+-]?\d{3})/i;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.e+-]*/gi;

/** The prefix of a marked string. It is random and never sent, so no real string has it. */
let marker: string | undefined;

/** Returns 128 random bits in hexadecimal. Unlike `crypto.randomUUID`, this works on pages without HTTPS. */
export function randomId(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

function significantDigits(number: string): string | undefined {
  return /[1-9](?:\d*[1-9])?/.exec(number.replace(/e.*|\./gi, ""))?.[0];
}

function readNumber(text: string): number | bigint | ExactNumber {
  const nearest = Number(text);
  if (/^-?\d+$/.test(text)) {
    return Number.isSafeInteger(nearest) ? nearest : BigInt(text);
  }
  return significantDigits(text) === significantDigits(String(nearest)) ? nearest : new ExactNumber(text);
}

/** Parses an object. Integers beyond 2^53 become `bigint`s, and decimals that would be rounded become `ExactNumber`s. */
export function parse(text: string): unknown {
  if (!MAYBE_INEXACT.test(text)) {
    return JSON.parse(text);
  }
  const prefix = (marker ??= randomId());
  const marked = text.replace(STRING_OR_NUMBER, (token) => (token.startsWith('"') ? token : `"${prefix}${token}"`));
  return JSON.parse(marked, (_, value: unknown) =>
    typeof value === "string" && value.startsWith(prefix) ? readNumber(value.slice(prefix.length)) : value,
  );
}

/**
 * Like `JSON.stringify`, but writes `bigint`s and `ExactNumber`s as numbers.
 *
 * @throws TypeError for a value that `JSON.stringify` would replace with `null`, `{}` or an object of indexes.
 */
export function stringify(root: unknown): string {
  const prefix = (marker ??= randomId());
  const text = JSON.stringify(root ?? null, function (this: Record<string, unknown>, key: string, value: unknown) {
    const original = this[key];
    if (typeof original === "bigint" || original instanceof ExactNumber) {
      return prefix + original.toString();
    }
    const isNumeric = typeof original === "number" || original instanceof Date;
    const isOpaque = ArrayBuffer.isView(value) || [Map, Set, ArrayBuffer, Blob].some((type) => value instanceof type);
    if (isOpaque || (isNumeric && !Number.isFinite(Number(original)))) {
      const description = isOpaque ? Object.prototype.toString.call(value) : String(original);
      throw new TypeError(`JSON cannot represent ${description}${key && ` in the field "${key}"`}.`);
    }
    return value;
  });
  return text.replace(new RegExp(`"${prefix}([^"]+)"`, "g"), "$1");
}
