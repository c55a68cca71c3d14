/**
 * Generates request ids. They are version 7 UUIDs, which sort by creation time and so stay close together in the state
 * store.
 */
import { randomFillSync } from "node:crypto";

import { CallboardError, Code } from "./errors.js";

const POOL_BYTES = 4_000;
const RANDOM_BYTES = 10;
const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

const pool = new Uint8Array(POOL_BYTES);
let used = POOL_BYTES;

/**
 * Returns the request id of a call: the caller's idempotency key, or a new id if there is none.
 *
 * @throws CallboardError INVALID_ARGUMENT if the idempotency key is empty. Generating an id instead would silently
 *   disable deduplication.
 */
export function requestIdOf(key: string | undefined, nowMs?: number): string {
  if (key === "") {
    throw new CallboardError(
      Code.INVALID_ARGUMENT,
      "INVALID_ARGUMENT",
      "The idempotency key or request id is empty. The call was not sent; pass 1 to 128 bytes, or omit it.",
    );
  }
  return key ?? uuidv7(nowMs);
}

/** Generates a version 7 UUID for the given time in Unix milliseconds. */
export function uuidv7(nowMs: number = Date.now()): string {
  if (used + RANDOM_BYTES > POOL_BYTES) {
    randomFillSync(pool);
    used = 0;
  }
  const hex = (at: number): string => HEX[pool[used + at] ?? 0] as string;
  const time = nowMs.toString(16).padStart(12, "0");
  const version = (((pool[used] ?? 0) & 0x0f) | 0x70).toString(16);
  const variant = (((pool[used + 2] ?? 0) & 0x3f) | 0x80).toString(16);
  const id =
    `${time.slice(0, 8)}-${time.slice(8, 12)}-${version}${hex(1)}-${variant}${hex(3)}-` +
    `${hex(4)}${hex(5)}${hex(6)}${hex(7)}${hex(8)}${hex(9)}`;
  used += RANDOM_BYTES;
  return id;
}
