/** Collects a reply while it grows, so that a chat can also store a reply that has failed. */
import type { UIMessage, UIMessageChunk } from "ai";

import { FAILURE_PART, OpenParts } from "./chunks.js";
import { messageOf } from "./messages.js";

const FAILED_TEXT = "The reply failed before this call had a result.";

export class Transcript {
  /** Only chunks from the journal, so a replay has the same ones. */
  readonly chunks: UIMessageChunk[] = [];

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

  message(id: string): Promise<UIMessage> {
    return messageOf(id, this.chunks);
  }
}
