// Formats numbers, times and user-supplied text for display.
import type { HostRef } from "../gen/callboard/control/v1/insight_pb";

type Amount = number | bigint;

/**
 * Invisible or reordering characters: controls, direction marks and separators. Joiners are allowed, because emoji use
 * them.
 */
const UNSEEN = /(?!\u200d)[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;

const escaped = (letter: string): string => letter.replace(/[^]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** Escapes invisible characters in user-supplied text, using JSON syntax. */
export const plain = (text: string, keep = ""): string => text.replace(UNSEEN, (letter) => (keep.includes(letter) ? letter : escaped(letter)));

const whole = new Intl.NumberFormat("en");
const rough = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

export const NOTHING = "–";

export const count = (amount: Amount): string => (amount < 1e7 ? whole : compact).format(amount);

export const counted = (amount: Amount, noun: string): string => `${count(amount)} ${noun}${Number(amount) === 1 ? "" : "s"}`;

const precise = new Intl.NumberFormat("en", { maximumSignificantDigits: 15 });

/** Formats a value of a chart, which can be negative or a fraction. */
export const amount = (value: number): string => precise.format(value);

export const roughAmount = (value: number): string => compact.format(value);

export const rate = (perSecond?: number | null): string => (perSecond == null ? NOTHING : compact.format(Math.round(perSecond * 10) / 10));

function scaled(amount: number, units: [name: string, next: number][]): string {
  for (const [name, next] of units) {
    if (amount < Math.min(next, 999.5)) return `${rough.format(amount)} ${name}`;
    if (next === Infinity) return `${whole.format(Math.round(amount))} ${name}`;
    amount /= next;
  }
  return NOTHING;
}

export const micros = (amount?: Amount | null): string =>
  amount == null ? NOTHING : scaled(Number(amount), [["µs", 1e3], ["ms", 1e3], ["s", 60], ["min", 60], ["h", 24], ["d", Infinity]]);

export const millis = (amount: Amount): string => micros(Number(amount) * 1e3);

export const bytes = (amount: Amount): string => scaled(Number(amount), [["B", 1e3], ["kB", 1e3], ["MB", 1e3], ["GB", Infinity]]);

const two = (part: number): string => String(part).padStart(2, "0");

/** The time of day, in the browser's zone. */
export const clock = (ms: Amount): string => new Date(Number(ms)).toTimeString().slice(0, 8);

/** Formats a time with its date, or only the time of day if the date is today. */
export function moment(ms: Amount): string {
  const date = new Date(Number(ms));
  if (!ms || Number.isNaN(date.getTime())) return NOTHING;
  if (date.toDateString() === new Date().toDateString()) return clock(ms);
  return `${date.getFullYear()}-${two(date.getMonth() + 1)}-${two(date.getDate())} ${clock(ms).slice(0, 5)}`;
}

export const since = (ms: Amount): string => millis(Math.max(0, Date.now() - Number(ms)));

/** Formats a value of a generated enum: NO_HOST becomes "no host". */
export const word = (names: Record<number, string>, member: number): string => (names[member] ?? "unknown").toLowerCase().replace("_", " ");

/** Shortens a UUID to its first eight digits. */
export const instance = (id: string): string => id.replace(/^([\da-f]{8})(-[\da-f]{4}){4}[\da-f]{8}$/, "$1");

export const sdkName = (sdk: string): string => sdk.replace(/^callboard-/, "");

export const hostName = (host?: HostRef): string =>
  host ? [instance(host.instanceId), host.version, sdkName(host.sdk), host.remoteAddress].filter(Boolean).join(" · ") : NOTHING;

/** Returns an error's message without the prefix "The action failed: ", for narrow columns. */
export const gist = (error?: { message: string }): string => error?.message.replace(/^The action failed: /i, "") ?? "";

export const unresponsiveNote = (nodes: bigint[] = []): string => (nodes.length ? `No answer from node ${nodes.join(", ")}: its data is missing.` : "");
