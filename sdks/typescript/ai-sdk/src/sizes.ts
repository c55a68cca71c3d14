/** Shrinks a reply for storage, so that large values do not fill its chat. */
import type { StepContext } from "@callboard/sdk";
import { ActorError, Code } from "@callboard/sdk";
import type { UIMessage } from "ai";

type Part = UIMessage["parts"][number];

/** The stream has the same limit, so a reload shows what the page has shown before. */
const VALUE_BYTES_MAX = 128 * 1_024;
const VALUE_BYTES_MIN = 256;
/** The size above which a reply also loses smaller values. It is half of a chat's limit. */
const REPLY_BYTES_MAX = 256 * 1_024;

/** Returns the message without its largest values. Shortens texts only if it would otherwise exceed `bytesMax`. */
export function fitting(message: UIMessage, bytesMax: number): UIMessage {
  const lean = shrink(message, withoutLargeValues, Math.min(bytesMax, REPLY_BYTES_MAX));
  const short = bytesOf(lean) <= bytesMax ? lean : shrink(lean, withShortText, bytesMax);
  return bytesOf(short) <= bytesMax ? short : { id: message.id, role: message.role, parts: [] };
}

/** Fails a step whose result is too large. That result would block the run, and leave its stream open. */
export function storable<T>(result: T, { resultBytesMax }: StepContext): T {
  const bytes = bytesOf(result);
  if (bytes > resultBytesMax) {
    throw new ActorError(Code.FAILED_PRECONDITION, "INVALID_STEP_RESULT", `The result has ${bytes} bytes, the limit is ${resultBytesMax}. Return a reference.`);
  }
  return result;
}

export function bytesOf(value: unknown): number {
  return Buffer.byteLength(JSON.stringify(value) ?? "");
}

/** Returns true for the placeholder of a large value. */
export function isOmitted(value: unknown): value is { omittedBytes: number } {
  return typeof Object(value).omittedBytes === "number" && Object.keys(value as object).length === 1;
}

/** Applies `reduce` to each part with falling limits, until the message fits or the limit has its minimum. */
function shrink(message: UIMessage, reduce: (part: Part, limit: number) => Part[], bytesMax: number): UIMessage {
  for (let limit = VALUE_BYTES_MAX; ; limit /= 2) {
    const candidate = { ...message, parts: message.parts.flatMap((part) => reduce(part, limit)) };
    if (limit <= VALUE_BYTES_MIN || bytesOf(candidate) <= bytesMax) {
      return candidate;
    }
  }
}

function withoutLargeValues(part: Part, limit: number): Part[] {
  // A provider validates the values of its own tools, and would reject a placeholder.
  if (part.type === "file" || part.type === "reasoning-file" || ("toolCallId" in part && part.providerExecuted)) {
    return bytesOf(part) > limit ? [] : [part];
  }
  const large = Object.entries(part).filter(([name, value]) => ["input", "rawInput", "output"].includes(name) && bytesOf(value) > limit);
  return [{ ...part, ...Object.fromEntries(large.map(([name, value]) => [name, { omittedBytes: bytesOf(value) }])) }];
}

function withShortText(part: Part, limit: number): Part[] {
  if (!("text" in part) || part.text.length <= limit) {
    return [part];
  }
  // Shortened reasoning would not match its signature. A text must not end with half of a surrogate pair.
  return part.type === "reasoning" ? [] : [{ ...part, text: `${part.text.slice(0, limit).replace(/[\ud800-\udbff]$/, "")}…` }];
}
