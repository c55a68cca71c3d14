/** Validates the argument of a chat's action `send`, which comes from a page. */
import { isDeepStrictEqual } from "node:util";

import { ActorError, Code } from "@callboard/sdk";
import type { UIMessage } from "ai";

export interface Submission {
  readonly message: UIMessage;
  readonly body?: unknown;
  /** The ids of the user messages that the page has seen. It can delete only these. */
  readonly seen?: readonly string[];
  /** True if the page repeats the message, and so does not mean to change it. */
  readonly isRepeated?: boolean;
}

const FILE_URL = /^(data:[^,]*,|https?:)/;

export function submissionOf(argument: unknown): Submission {
  const { message, body, seen, isRepeated } = Object(argument) as Record<string, unknown>;
  return { message: userMessageOf(message), body, seen: Array.isArray(seen) ? seen : [], isRepeated: isRepeated === true };
}

/** Returns the messages that stay before the submitted one. Refuses to drop what another tab has written. */
export function messagesBefore(stored: readonly UIMessage[], { message, seen, isRepeated }: Submission): readonly UIMessage[] {
  const index = stored.findIndex(({ id }) => id === message.id);
  if (index < 0) {
    return stored;
  }
  const known = new Set(seen);
  const hasUnseen = stored.slice(index + 1).some(({ id, role }) => role === "user" && !known.has(id));
  if (hasUnseen || (isRepeated && !isDeepStrictEqual(stored[index]?.parts, message.parts))) {
    throw new ActorError(Code.FAILED_PRECONDITION, "CHAT_CONFLICT", "The chat has changed since this page loaded it. Reload the chat.");
  }
  return stored.slice(0, index);
}

/** Keeps only what a user may write, so that a page cannot forge a reply, a tool's result or instructions. */
function userMessageOf(argument: unknown): UIMessage {
  const { id, role, parts, metadata } = Object(argument) as Record<string, unknown>;
  const checked = Array.isArray(parts) ? parts.map(userPartOf) : [];
  if (typeof id !== "string" || role !== "user" || checked.length === 0 || checked.includes(undefined)) {
    throw new ActorError(Code.INVALID_ARGUMENT, "INVALID_MESSAGE", 'A message needs an id, the role "user", and parts that are texts or files.');
  }
  return { id, role, parts: checked as UIMessage["parts"], ...(metadata !== undefined && { metadata }) };
}

function userPartOf(part: unknown): UIMessage["parts"][number] | undefined {
  const { type, text, url, mediaType, filename } = Object(part) as Record<string, unknown>;
  if (type === "file" && typeof url === "string" && typeof mediaType === "string") {
    // Each later model call of the chat would fail on a file that only the browser can read.
    if (!FILE_URL.test(url) || !URL.canParse(url)) {
      throw new ActorError(Code.INVALID_ARGUMENT, "INVALID_MESSAGE", `A file's URL must be a data:, https: or http: URL. This one begins with "${url.slice(0, 20)}".`);
    }
    return { type, url, mediaType, ...(typeof filename === "string" && { filename }) };
  }
  return type === "text" && typeof text === "string" ? { type, text } : undefined;
}
