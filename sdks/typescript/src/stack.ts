/** Formats stack traces for the log and for the failure records that nodes keep. */
import { inspect } from "node:util";

import { messageOf } from "./errors.js";

/** The maximum number of causes to include. */
const CAUSES_MAX = 5;
/** The maximum size of a stack trace that a node stores. */
const TRACE_BYTES_MAX = 8 * 1024;
const CAUSED_BY = "\ncaused by ";
const CUT = " [...]";

/** Returns the stack traces of an error and its causes. A message like "fetch failed" is useless without its cause. */
export function stackOf(error: Error): string {
  return stacksOf(error).join(CAUSED_BY);
}

/**
 * Like `stackOf`, but limited to TRACE_BYTES_MAX. When truncated, each cause keeps its message and its innermost
 * frames.
 */
export function stackTrace(thrown: unknown): string {
  try {
    const stacks = stacksOf(thrown);
    const fullTrace = stacks.join(CAUSED_BY);
    if (Buffer.byteLength(fullTrace) <= TRACE_BYTES_MAX) {
      return head(fullTrace, TRACE_BYTES_MAX);
    }
    const share = Math.floor(TRACE_BYTES_MAX / stacks.length) - CAUSED_BY.length;
    return stacks.map((stack) => shortened(stack, share)).join(CAUSED_BY);
  } catch {
    // An error's getters are user code and may throw. The turn's result does not depend on the trace.
    return "";
  }
}

/**
 * Returns one stack trace per cause. Avoids `inspect` for errors, because it prints their properties, and errors from
 * HTTP clients contain requests with tokens.
 */
function stacksOf(thrown: unknown): string[] {
  const texts: string[] = [];
  let next = thrown;
  for (; next !== undefined && texts.length <= CAUSES_MAX; next = next instanceof Error ? next.cause : undefined) {
    const text = next instanceof Error ? (next.stack ?? next.message) : inspect(next, { depth: 1 });
    // An AggregateError, such as from connecting to several addresses, has no useful message of its own.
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

/**
 * Truncates a string to a byte limit at a character boundary. Replaces lone surrogates, which protobuf strings cannot
 * hold.
 */
function head(text: string, bytes: number): string {
  const encoded = Buffer.from(text.slice(0, bytes + 1));
  return encoded.length <= bytes
    ? encoded.toString()
    : new TextDecoder().decode(encoded.subarray(0, bytes - CUT.length), { stream: true }) + CUT;
}
