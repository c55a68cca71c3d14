/**
 * Errors as text, for the log and for the operators of a node.
 */
import { inspect } from "node:util";

import { messageOf } from "./errors.js";

/** How many causes of an error are written. */
const CAUSES_MAX = 5;
/** What a node keeps of a stack trace. */
const TRACE_BYTES_MAX = 8 * 1024;
const CAUSED_BY = "\ncaused by ";
const CUT = " [...]";

/** The stack of an error and those of its causes: "fetch failed" alone says nothing. */
export function stackOf(error: Error): string {
  return stacksOf(error).join(CAUSED_BY);
}

/** The same within what a node keeps: where that is too little, each cause keeps its message and its innermost frames. */
export function stackTrace(thrown: unknown): string {
  try {
    const stacks = stacksOf(thrown);
    const whole = stacks.join(CAUSED_BY);
    if (Buffer.byteLength(whole) <= TRACE_BYTES_MAX) {
      return head(whole, TRACE_BYTES_MAX);
    }
    const share = Math.floor(TRACE_BYTES_MAX / stacks.length) - CAUSED_BY.length;
    return stacks.map((stack) => shortened(stack, share)).join(CAUSED_BY);
  } catch {
    // Getters of an error are the user's code, and the turn has its answer without this.
    return "";
  }
}

/** Not `inspect`, which shows an error's members too: those of HTTP clients hold their requests, tokens included. */
function stacksOf(thrown: unknown): string[] {
  const texts: string[] = [];
  let next = thrown;
  for (; next !== undefined && texts.length <= CAUSES_MAX; next = next instanceof Error ? next.cause : undefined) {
    const text = next instanceof Error ? (next.stack ?? next.message) : inspect(next, { depth: 1 });
    // Where several addresses were tried, the error itself says nothing.
    const several = next instanceof AggregateError ? next.errors.slice(0, CAUSES_MAX).map((one) => `\n  ${messageOf(one)}`) : [];
    texts.push(text + several.join(""));
  }
  return texts;
}

function shortened(stack: string, bytes: number): string {
  const frames = stack.indexOf("\n    at ");
  if (frames < 0) {
    return head(stack, bytes);
  }
  const message = head(stack.slice(0, frames), bytes >> 1);
  return message + head(stack.slice(frames), bytes - Buffer.byteLength(message));
}

/** The beginning of a text in whole characters. Halves of surrogate pairs, which no protobuf string holds, are replaced. */
function head(text: string, bytes: number): string {
  const encoded = Buffer.from(text.slice(0, bytes + 1));
  return encoded.length <= bytes
    ? encoded.toString()
    : new TextDecoder().decode(encoded.subarray(0, bytes - CUT.length), { stream: true }) + CUT;
}
