/**
 * Preserves state fields that this version of the code does not know. A codec may drop such fields when it decodes.
 * During a rolling deploy they belong to the newer version, and must survive a turn on an older host.
 */
import { dropsAny, isJsonObject, originsOf, ownField, textOf } from "./match-elements.js";
import type { IdentityTree } from "./identity-tree.js";

/** One value of the state before and after a turn, both as JSON and in decoded form. */
interface StateVersions {
  /** The stored JSON. */
  readonly read: unknown;
  /** The stored JSON after decoding and encoding it again. It has only the fields that the codec knows. */
  readonly known: unknown;
  /** The JSON that is about to be stored. Modified in place. */
  readonly written: unknown;
  /**
   * The identities of the decoded objects before the turn; undefined if the decoded value is not a plain object or
   * array.
   */
  readonly was: IdentityTree | undefined;
  /** The decoded value after the turn. */
  readonly is: unknown;
}

/**
 * Copies the fields that the codec dropped from `read` into `written`.
 *
 * @param place The path of this value, for the result.
 * @returns The paths of arrays and objects whose unknown fields were lost, because their owner could not be identified
 *   after the turn. Attaching those fields to the wrong element would corrupt the state.
 */
export function carryUnknown(value: StateVersions, place: string): string[] {
  const { read, known, written, was, is } = value;
  if (Array.isArray(read) && Array.isArray(known) && Array.isArray(written)) {
    return carryElements(read, known, written, value, place);
  }
  if (!isJsonObject(read) || !isJsonObject(known) || !isJsonObject(written) || hasDifferentId(known, written)) {
    return [];
  }
  return Object.entries(read).flatMap(([name, member]) => {
    if (Object.hasOwn(known, name)) {
      const inner = { read: member, known: known[name], written: fieldOf(written, name), was: was?.inner[name], is: fieldOf(is, name) };
      const at = `${place}.${name}`;
      return isReplaced(inner) ? (dropsAny(member, inner.known) ? [at] : []) : carryUnknown(inner, at);
    }
    if (!Object.hasOwn(written, name)) {
      Object.defineProperty(written, name, { value: member, enumerable: true, configurable: true, writable: true });
    }
    return [];
  });
}

function carryElements(
  read: readonly unknown[],
  known: readonly unknown[],
  written: readonly unknown[],
  { was, is }: StateVersions,
  place: string,
): string[] {
  const { origins, sure } =
    read.length === known.length ? originsOf(known, written) : { origins: written.map(() => undefined), sure: false };
  const lost = written.flatMap((element, index) => {
    const origin = origins[index];
    if (origin === undefined) {
      return [];
    }
    const inner = { read: read[origin], known: known[origin], written: element, was: was?.inner[origin], is: fieldOf(is, index) };
    return carryUnknown(inner, `${place}[${index}]`);
  });
  // It is correct to drop the unknown fields of an element that the action removed. So report a loss only if the old
  // element may still be in the array, as one of the elements that could not be matched.
  const mayBeThere = !sure && origins.some((origin, index) => origin === undefined && isJsonObject(written[index]));
  const left = mayBeThere && read.some((element, index) => !origins.includes(index) && dropsAny(element, known[index]));
  return left ? [...lost, place] : lost;
}

function fieldOf(value: unknown, name: string | number): unknown {
  return typeof value === "object" && value !== null ? ownField(value, name) : undefined;
}

/** Returns true if the two objects have different ids, which means that one replaced the other. */
function hasDifferentId(before: Readonly<Record<string, unknown>>, after: Readonly<Record<string, unknown>>): boolean {
  return before["id"] !== undefined && after["id"] !== undefined && before["id"] !== after["id"];
}

/**
 * Returns true if the object may have been replaced with an unrelated one: it is a new instance, and shares no
 * distinctive field value with the old one. A modified copy, such as `{ ...card, name }`, does share such a value.
 */
function isReplaced({ known, written, was, is }: StateVersions): boolean {
  if (was === undefined || was.value === is || !isJsonObject(known) || !isJsonObject(written)) {
    return false;
  }
  const hasKept = ([name, before]: [string, unknown]): boolean => isDistinctive(before) && textOf(before) === textOf(ownField(written, name));
  return textOf(known) !== textOf(written) && !Object.entries(known).some(hasKept);
}

/**
 * Returns false for values too common to identify an object: booleans, zero, null, and empty strings and collections.
 */
function isDistinctive(value: unknown): boolean {
  return typeof value === "object" && value !== null ? Object.keys(value).length > 0 : Boolean(value) && value !== true;
}
