/**
 * Remembers the last few thousand turn ids, so that a turn that is delivered twice runs once.
 */

const GENERATION = 8_192;
/** A table is at most half full. */
const SLOT_BITS = 14;
const SLOTS = 1 << SLOT_BITS;
/** 2^32 divided by the golden ratio, which spreads consecutive ids evenly. */
const HASH_FACTOR = 0x9e3779b1;

/**
 * A bounded set of recent ids. It remembers at least the last 8,192 ids. It uses hash tables in typed arrays, because a
 * `Set` would keep a heap object alive for each id, which the garbage collector must then copy.
 */
export class RecentIds {
  #young = new BigUint64Array(SLOTS);
  #old = new BigUint64Array(SLOTS);
  #youngSize = 0;
  /** In the tables, 0 marks an empty slot. */
  #hasZero = false;

  /** Adds an id. Returns false if it is already in the set. */
  add(id: bigint): boolean {
    if (id === 0n) {
      const isNew = !this.#hasZero;
      this.#hasZero = true;
      return isNew;
    }
    const hash = firstSlot(id);
    const slot = freeSlot(this.#young, hash, id);
    if (slot === undefined || freeSlot(this.#old, hash, id) === undefined) {
      return false;
    }
    this.#young[slot] = id;
    this.#youngSize += 1;
    if (this.#youngSize === GENERATION) {
      [this.#old, this.#young] = [this.#young, this.#old.fill(0n)];
      this.#youngSize = 0;
    }
    return true;
  }
}

const whole = new BigUint64Array(1);
const halves = new Int32Array(whole.buffer);

/** Hashes both halves of an id. A node's ids for one actor differ only in the high half. */
export function firstSlot(id: bigint): number {
  whole[0] = id;
  const low = Math.imul(halves[0] as number, HASH_FACTOR);
  return Math.imul(low ^ (halves[1] as number), HASH_FACTOR) >>> (32 - SLOT_BITS);
}

/** Returns the slot for a new id, or undefined if the table has the id. */
function freeSlot(table: BigUint64Array, hash: number, id: bigint): number | undefined {
  for (let slot = hash; table[slot] !== id; slot = (slot + 1) % SLOTS) {
    if (table[slot] === 0n) {
      return slot;
    }
  }
  return undefined;
}
