/**
 * Parses JSON without rounding. Integers beyond 2^53 become `bigint`s, and decimals that a `number` cannot hold become
 * `ExactNumber`s. All other numbers are plain `number`s.
 */
import { randomUUID } from "node:crypto";

import { ExactNumber } from "./exact-number.js";
import { recordKeyOrders } from "./key-order.js";

/**
 * Matches a number with 16 or more digits, or with a three-digit exponent. Most JSON has no such number and takes the
 * fast path.
 */
const MAYBE_INEXACT = /(?:^|[[:,\s])-?\d(?:[\d.]{15}|[\d.]*[eE][+-]?\d{3})/;

/** Matches strings, which are skipped, and numbers. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?/gs;

/**
 * Parses JSON text.
 *
 * @throws SyntaxError if the text is not valid JSON.
 */
export function readJson(text: string): unknown {
  const value = parseExactly(text);
  recordKeyOrders(text, value);
  return value;
}

function parseExactly(text: string): unknown {
  if (!MAYBE_INEXACT.test(text)) {
    return JSON.parse(text) as unknown;
  }
  const exact: unknown[] = [];
  // The placeholder prefix is random, so that no string in the input can be mistaken for a placeholder.
  const mark = randomUUID();
  const marked = text.replace(TOKEN, (token) => {
    const value = token.startsWith('"') ? undefined : exactValue(token);
    return value === undefined ? token : `"${mark}${exact.push(value) - 1}"`;
  });
  return exact.length === 0
    ? (JSON.parse(text) as unknown)
    : (JSON.parse(marked, (_key, value: unknown) =>
        typeof value === "string" && value.startsWith(mark) ? exact[Number(value.slice(mark.length))] : value,
      ) as unknown);
}

/**
 * Returns the exact value of a token that a `number` cannot hold. Returns undefined for other numbers and invalid
 * tokens.
 */
function exactValue(token: string): bigint | ExactNumber | undefined {
  if (/^-?0\d/.test(token)) {
    return undefined;
  }
  const rounded = Number(token);
  if (/^-?\d+$/.test(token)) {
    return Number.isSafeInteger(rounded) ? undefined : BigInt(token);
  }
  return Number.isFinite(rounded) && digitsOf(token) === digitsOf(String(rounded)) ? undefined : new ExactNumber(token);
}

/** Normalises a number's digits and exponent, so that different spellings of one number compare equal. */
function digitsOf(number: string): string {
  const [mantissa = "", exponent = "0"] = number.replace(/^-/, "").toLowerCase().split("e");
  const [whole = "", fraction = ""] = mantissa.split(".");
  const allDigits = (whole + fraction).replace(/^0+/, "");
  const digits = allDigits.replace(/0+$/, "");
  return digits === "" ? "0" : `${digits}e${Number(exponent) - fraction.length + allDigits.length - digits.length}`;
}
