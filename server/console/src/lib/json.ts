// Formats and compares JSON as text, because JSON.parse would round large stored numbers.
import { diffArrays } from "diff/lib/diff/array.js";

/** Matches one token: a string (possibly truncated), a word or number, an empty array or object, or punctuation. */
export const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"?|[^\s"{}[\],:]+|\{\s*\}|\[\s*\]|\S/g;

const DEPTH_MAX = 40;

/** Indents JSON with one field or element per line. */
export function indented(json: string): string {
  let depth = 0;
  const line = (step: number): string => `\n${"  ".repeat(Math.max(0, Math.min((depth += step), DEPTH_MAX)))}`;
  const spaced = (token: string): string => {
    if (token === "{" || token === "[") return token + line(1);
    if (token === "}" || token === "]") return line(-1) + token;
    return token === "," ? token + line(0) : token === ":" ? ": " : token;
  };
  return (json.match(TOKEN) ?? []).map(spaced).join("");
}

/** Formats JSON on one line, passing each token through `write`. */
export const inline = (json: string, write: (token: string) => string = (token) => token): string =>
  (json.match(TOKEN) ?? []).map((token) => (token === "," || token === ":" ? `${token} ` : write(token))).join("");

/** Splits a JSON array into the texts of its elements, or an object into alternating names and values. */
export function elements(json = ""): string[] {
  const found: string[] = [];
  let [depth, start] = [0, 0];
  for (const { 0: token, index } of json.matchAll(TOKEN)) {
    const closes = token === "}" || token === "]";
    if (depth === 1 && (closes || token === "," || token === ":")) {
      found.push(json.slice(start, index).trim());
      start = index + 1;
    }
    if (closes) depth -= 1;
    else if ((token === "{" || token === "[") && (depth += 1) === 1) start = index + 1;
  }
  return found;
}

/** Returns the text of each field of a JSON object. */
export const fields = (json: string): Map<string, string> =>
  new Map(elements(json).flatMap((text, at, all): [string, string][] => (at % 2 ? [] : [[JSON.parse(text), all[at + 1] ?? ""]])));

export interface Line {
  kind: "same" | "added" | "removed" | "gap";
  text: string;
}

const CONTEXT = 3;
const LINES_MAX = 400;
const COLUMNS_MAX = 300;
/** The maximum edit distance to search, because the diff's cost is quadratic in it. */
const EDITS_MAX = 1_000;

/** Returns the changed lines with some context, or an empty list if the texts are equal. */
export function differences(before: string, after: string): Line[] {
  if (before === after) return [];
  const [old, fresh] = [before ? before.split("\n") : [], after ? after.split("\n") : []];
  // Ignore a trailing comma, which changes whenever a field is added after the line.
  const comparator = (a: string, b: string): boolean => a === b || a === `${b},` || b === `${a},`;
  const changes = diffArrays(old, fresh, { comparator, maxEditLength: EDITS_MAX }) ?? [
    { added: false, removed: true, value: old },
    { added: true, removed: false, value: fresh },
  ];
  const lines = changes.flatMap(({ added, removed, value }, index): Line[] => {
    const kind = added ? "added" : removed ? "removed" : "same";
    const head = kind !== "same" ? LINES_MAX / 4 : index > 0 ? CONTEXT : 0;
    const tail = kind === "same" && index < changes.length - 1 ? CONTEXT : 0;
    const from = removed ? firstDifference(value[0], changes[index + 1]) : added ? firstDifference(value[0], changes[index - 1]) : 0;
    const shown = (texts: string[]): Line[] => texts.map((text) => ({ kind, text: clipped(text, from) }));
    const left = value.length - head - tail;
    if (left < 2) return shown(value);
    const gap: Line = { kind: "gap", text: `${left} ${kind === "same" ? "unchanged" : `more ${kind}`} lines` };
    return [...shown(value.slice(0, head)), gap, ...shown(value.slice(value.length - tail))];
  });
  return lines.length > LINES_MAX ? [...lines.slice(0, LINES_MAX), { kind: "gap", text: "and more differences" }] : lines;
}

function firstDifference(line = "", other?: { added: boolean; removed: boolean; value: string[] }): number {
  const rival = other?.added || other?.removed ? (other.value[0] ?? "") : "";
  let at = 0;
  while (at < line.length && line[at] === rival[at]) at += 1;
  return at;
}

/** Shortens a long line to the part around the given column. */
function clipped(line: string, around: number): string {
  if (line.length <= COLUMNS_MAX) return line;
  const from = around < line.length + 1 ? Math.max(0, around - COLUMNS_MAX / 4) : 0;
  return `${from ? "…" : ""}${line.slice(from, from + COLUMNS_MAX)}${from + COLUMNS_MAX < line.length ? "…" : ""}`;
}
