/** Collects a reply while it grows, so that a chat can also store a reply that has failed. */
import type { UIMessage, UIMessageChunk } from "ai";

import { FAILURE_PART, OpenParts } from "./chunks.js";
import { messageOf } from "./messages.js";

const FAILED_TEXT = "The reply failed before this call had a result.";
const HIDDEN_TEXT = "The tool failed.";

/** A reply as the model sees it. Providers can reject a history that differs from what the model has received. */
export interface PrivateMessage extends UIMessage {
  /** The ids of the tool calls whose errors readers must not see. */
  readonly hiddenErrors?: readonly string[];
}

/** Returns the message as readers see it. */
export function publicMessageOf({ hiddenErrors = [], ...message }: PrivateMessage): UIMessage {
  const parts = message.parts.map((part) =>
    "toolCallId" in part && part.state === "output-error" && hiddenErrors.includes(part.toolCallId) ? { ...part, errorText: HIDDEN_TEXT } : part,
  );
  return { ...message, parts };
}

export class Transcript {
  /** Only chunks from the journal, so a replay has the same ones. */
  readonly chunks: UIMessageChunk[] = [];
  readonly #hiddenErrors: string[] = [];

  /** Adds the outcome of a tool call, and returns the chunk for readers. */
  addResult(chunk: UIMessageChunk, showsErrors: boolean): UIMessageChunk {
    this.chunks.push(chunk);
    if (chunk.type !== "tool-output-error" || showsErrors) {
      return chunk;
    }
    this.#hiddenErrors.push(chunk.toolCallId);
    return { ...chunk, errorText: HIDDEN_TEXT };
  }

  /** Ends the open parts, and returns the chunks that do so. Tool calls end with the error. */
  end(errorText: string): UIMessageChunk[] {
    const open = new OpenParts();
    this.chunks.forEach((chunk) => open.add(chunk));
    const endings = open.endings(errorText);
    this.chunks.push(...endings);
    return endings;
  }

  fail(errorText: string): void {
    this.end(FAILED_TEXT);
    this.chunks.push({ type: FAILURE_PART, data: errorText });
  }

  async message(id: string): Promise<PrivateMessage> {
    return { ...(await messageOf(id, this.chunks)), ...(this.#hiddenErrors.length > 0 && { hiddenErrors: this.#hiddenErrors }) };
  }
}
