/** Exposes the SDK's JSON encoding, for values that you store as text, such as saga progress in a protobuf state. */
import { readJson } from "./read.js";
import { writeJson } from "./write.js";

/** Like `JSON`, but never rounds numbers, and throws instead of dropping values that JSON cannot represent. */
export const exactJson = {
  /** @throws SyntaxError if the text is not valid JSON. */
  parse: readJson,
  /** @throws TypeError with the path of any part of the value that would not survive a round trip. */
  stringify: (value: unknown): string | undefined => writeJson(value, "value"),
} as const;
