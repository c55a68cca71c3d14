/**
 * Compares an array before and after a turn, and uses the content of each element to find its previous index. Ambiguous
 * elements stay unmatched.
 */
import { writeJson } from "./write.js";

type JsonObject = Readonly<Record<string, unknown>>;
type List = readonly unknown[];
type Place = number | undefined;

/**
 * The fields that can identify an element. A field is used only if every element has a unique value for it. "first of
 * an entry" stands for the key of a [key, value] pair, for a `Map` that is stored as an array of pairs.
 */
const ID_FIELDS = ["id", "_id", "uuid", "key", "sku", "name", "first of an entry"] as const;
type Name = (typeof ID_FIELDS)[number];

/** The positions that an array's elements had before the turn. */
export interface Origins {
  /** The previous index of each element; undefined if the element is new or ambiguous. */
  readonly origins: readonly Place[];
  /** True if every element without a previous index is known to be new. */
  readonly sure: boolean;
}

/** Finds the previous index of each element of an array. */
export function originsOf(before: List, after: List): Origins {
  const name = ID_FIELDS.find((each) => areNamedBy(before, each) && areNamedBy(after, each));
  if (name !== undefined) {
    const places = new Map(before.map((element, place) => [nameOf(element, name), place]));
    return { origins: after.map((element) => places.get(nameOf(element, name))), sure: true };
  }
  const oldText = before.map(textOf);
  const newTexts = after.map(textOf);
  if (before.length !== after.length) {
    return { origins: matchUnchanged(oldText, newTexts), sure: false };
  }
  const changed = newTexts.filter((text, place) => text !== oldText[place]).length;
  const origins =
    changed <= 1
      ? after.map((_element, place) => (keepsIdentity(place, before, after) ? place : undefined))
      : matchByPosition(before, after, matchUnchanged(oldText, newTexts));
  return { origins, sure: false };
}

/**
 * Matches elements whose JSON is unchanged, at any position. Identical elements are matched only if their count is
 * unchanged, because otherwise it is unknown which one was removed.
 */
function matchUnchanged(oldText: readonly string[], newTexts: readonly string[]): Place[] {
  const origins: Place[] = newTexts.map(() => undefined);
  const earlier = placesOf(oldText);
  for (const [text, places] of placesOf(newTexts)) {
    const from = earlier.get(text);
    if (from?.length === places.length) {
      places.forEach((place, nth) => (origins[place] = from[nth]));
    }
  }
  return origins;
}

/**
 * Adds matches for elements that were changed in place, for example in a numeric field. An element matches the old
 * element at its index if both have the same string fields, and no other element has that combination of strings.
 */
function matchByPosition(before: List, after: List, origins: readonly Place[]): Place[] {
  const earlier = placesOf(before.map(signatureOf));
  const now = placesOf(after.map(signatureOf));
  return after.map((element, place) => {
    const words = signatureOf(element);
    const isAlone = words !== "" && earlier.get(words)?.length === 1 && now.get(words)?.length === 1;
    return origins[place] ?? (isAlone && earlier.get(words)?.[0] === place && !origins.includes(place) ? place : undefined);
  });
}

function nameOf(element: unknown, name: Name): unknown {
  if (name === "first of an entry") {
    // Accept only a string as the key. A number may be a rank, which can pass from one element to another.
    return Array.isArray(element) && typeof element[0] === "string" ? element[0] : undefined;
  }
  return isJsonObject(element) ? ownField(element, name) : undefined;
}

/** Returns a field, but not an inherited member. Users' data may have keys such as "constructor". */
export function ownField(object: object, name: string | number): unknown {
  return Object.hasOwn(object, name) ? (object as Record<string | number, unknown>)[name] : undefined;
}

function areNamedBy(list: List, name: Name): boolean {
  const names = list.map((element) => nameOf(element, name));
  return new Set(names).size === list.length && names.every((each) => ["string", "number", "bigint"].includes(typeof each));
}

function placesOf(texts: readonly string[]): Map<string, number[]> {
  const places = new Map<string, number[]>();
  texts.forEach((text, place) => {
    const duplicates = places.get(text);
    if (duplicates === undefined) {
      places.set(text, [place]);
    } else {
      duplicates.push(place);
    }
  });
  return places;
}

/** Returns a value's JSON text, for comparison. */
export function textOf(element: unknown): string {
  return writeJson(element, "") ?? "";
}

/** Returns a signature of an element: its string fields or, for an entry, its key. */
function signatureOf(element: unknown): string {
  if (Array.isArray(element)) {
    return entryKey(element);
  }
  const words = isJsonObject(element) ? Object.entries(element).filter(([, value]) => typeof value === "string") : [];
  return words.length === 0 ? "" : JSON.stringify(words);
}

/** Returns the key of a [key, value] entry, or "" if the array is not an entry. */
function entryKey([first]: List): string {
  return typeof first === "object" ? "" : textOf(first);
}

/**
 * Returns false if the element at an index was replaced instead of modified. An object counts as replaced if its
 * strings have changed, and it kept none of the strings that were unique to the old object.
 */
function keepsIdentity(place: number, listBefore: List, listAfter: List): boolean {
  const before = listBefore[place];
  const after = listAfter[place];
  if (Array.isArray(before) && Array.isArray(after)) {
    return entryKey(before) === entryKey(after);
  }
  if (!isJsonObject(before) || !isJsonObject(after)) {
    return true;
  }
  const oldText = signatureOf(before);
  const isShared = (name: string, word: unknown): boolean =>
    listBefore.some((element, at) => at !== place && isJsonObject(element) && element[name] === word);
  return (
    oldText === "" ||
    oldText === signatureOf(after) ||
    Object.entries(before).some(([name, word]) => typeof word === "string" && after[name] === word && !isShared(name, word))
  );
}

/** Returns true if a codec dropped any field of a value. */
export function dropsAny(read: unknown, known: unknown): boolean {
  if (Array.isArray(read)) {
    return !Array.isArray(known) || read.some((element, place) => dropsAny(element, known[place]));
  }
  return (
    isJsonObject(read) &&
    (!isJsonObject(known) || Object.entries(read).some(([name, value]) => !Object.hasOwn(known, name) || dropsAny(value, known[name])))
  );
}

/** Returns true if the value is a JSON object. */
export function isJsonObject(value: unknown): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
