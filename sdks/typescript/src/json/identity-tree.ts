/**
 * Records the identities of the objects in a value, to distinguish a modified object from a replacement after a turn.
 */
import { isPlain } from "./plain.js";

/** An object or array instance, as it was decoded. */
export interface IdentityTree {
  readonly value: object;
  /** The nested objects and arrays, keyed by field name or index. */
  readonly inner: Readonly<Record<string, IdentityTree>>;
}

/** Returns the tree of object identities in a value, or undefined if it is neither a plain object nor an array. */
export function partsOf(value: unknown, known = new Map<object, IdentityTree>()): IdentityTree | undefined {
  if (!isPlain(value) && !Array.isArray(value)) {
    return undefined;
  }
  const cached = known.get(value);
  if (cached !== undefined) {
    return cached;
  }
  const inner = Object.create(null) as Record<string, IdentityTree>;
  const part = { value, inner };
  known.set(value, part);
  for (const [name, member] of Object.entries(value)) {
    const child = partsOf(member, known);
    if (child !== undefined) {
      inner[name] = child;
    }
  }
  return part;
}
