/** Prepares exactly parsed JSON for the protobuf runtime. */
import type { JsonValue } from "@bufbuild/protobuf";

import { ExactNumber } from "./exact-number.js";

/** Converts bigints and `ExactNumber`s in a JSON value to strings, which ProtoJSON accepts for 64-bit fields. */
export function protoJson(value: unknown): JsonValue {
  if (typeof value === "bigint" || value instanceof ExactNumber) {
    return value.toString();
  }
  if (Array.isArray(value)) {
    return value.map(protoJson);
  }
  return typeof value === "object" && value !== null
    ? Object.fromEntries(Object.entries(value).map(([name, item]) => [name, protoJson(item)]))
    : (value as JsonValue);
}
