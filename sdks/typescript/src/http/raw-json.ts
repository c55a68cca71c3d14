/** Moves users' values in and out of JSON documents as text, so that only their codecs interpret them. */
import { isNoValue, JSON_TYPE, jsonText, mediaType } from "../codec.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";

/** Returns the text of a top-level field. The document must be a valid JSON object that has the field. */
export function rawField(document: string, name: string): string {
  const quoted = `"${name}"`;
  let depth = 0;
  let lastString = 0;
  let start = -1;
  for (let at = 0; at < document.length; at += 1) {
    const character = document[at];
    if (character === '"') {
      lastString = at;
      at = closingQuote(document, at);
    } else if (depth === 1 && character === ":" && document.startsWith(quoted, lastString)) {
      start = at + 1;
    } else if (depth === 1 && start >= 0 && (character === "," || character === "}")) {
      return document.slice(start, at);
    } else if (character === "{" || character === "[") {
      depth += 1;
    } else if (character === "}" || character === "]") {
      depth -= 1;
    }
  }
  throw new SyntaxError(`the field ${quoted} is missing`);
}

function closingQuote(text: string, opening: number): number {
  let at = opening + 1;
  while (at < text.length && text[at] !== '"') {
    at += text[at] === "\\" ? 2 : 1;
  }
  return at;
}

/** Writes an object from plain fields and from fields that are already JSON text. Omits undefined fields. */
export function objectText(plain: object, raw: Readonly<Record<string, string | undefined>> = {}): string {
  let fields = JSON.stringify(plain);
  if (fields.includes("\\ud")) {
    // The proxy rejects lone surrogates, as in a truncated error message. Replace them as protobuf encoding does.
    fields = JSON.stringify(plain, (_name, value: unknown) => (typeof value === "string" ? Buffer.from(value).toString() : value));
  }
  fields = fields.slice(1, -1);
  for (const name in raw) {
    if (raw[name] !== undefined) {
      fields += `${fields && ","}"${name}":${raw[name]}`;
    }
  }
  return `{${fields}}`;
}

/**
 * Returns a payload's JSON text, or undefined for "no value".
 *
 * @throws TypeError if the payload is not JSON.
 */
export function valueText(value: Payload | undefined): string | undefined {
  if (isNoValue(value)) {
    return undefined;
  }
  if (mediaType(value.contentType) !== JSON_TYPE) {
    throw new TypeError(`An HTTP host cannot send the protobuf message ${value.typeUrl}. Send JSON, or run this actor with serve().`);
  }
  return jsonText(value);
}
