/** Functions on the chunks of a UI message. The transport uses this module, so it imports only types. */
import type { UIMessageChunk } from "ai";

/** The value of the signal `approval`. */
export interface Approval {
  /** The id of the tool call. */
  readonly id: string;
  readonly approved: boolean;
  readonly reason?: string;
}

/** The outcome of a request for approval. The message has it as a part of the type `data-approval`. */
export interface Decision extends Approval {
  /** The principal that sent the signal. Null after a timeout, and if authentication is off. */
  readonly approver: string | null;
}

/** The type of the last part of a stored reply that has failed. Its data is the text for readers. */
export const FAILURE_PART = "data-error";
export const STOPPED_TEXT = "The reply was stopped before this call had a result.";

/** Tracks the parts of a message that lack their last chunk. */
export class OpenParts {
  readonly #endings = new Map<string, (errorText: string) => UIMessageChunk>();

  add(chunk: UIMessageChunk): void {
    switch (chunk.type) {
      case "text-start":
        return void this.#endings.set(`text ${chunk.id}`, () => ({ type: "text-end", id: chunk.id }));
      case "reasoning-start":
        return void this.#endings.set(`reasoning ${chunk.id}`, () => ({ type: "reasoning-end", id: chunk.id }));
      case "text-end":
        return void this.#endings.delete(`text ${chunk.id}`);
      case "reasoning-end":
        return void this.#endings.delete(`reasoning ${chunk.id}`);
      case "tool-input-start":
        // Providers reject a history in which a call has half of its input.
        return void this.#endings.set(`tool ${chunk.toolCallId}`, (errorText) => ({ ...chunk, type: "tool-input-error", input: {}, errorText }));
      case "tool-input-available": {
        const { toolCallId, providerExecuted } = chunk;
        return void this.#endings.set(`tool ${toolCallId}`, (errorText) => ({ type: "tool-output-error", toolCallId, providerExecuted, errorText }));
      }
      case "tool-output-available":
        return chunk.preliminary ? undefined : void this.#endings.delete(`tool ${chunk.toolCallId}`);
      case "tool-input-error":
      case "tool-output-error":
      case "tool-output-denied":
        return void this.#endings.delete(`tool ${chunk.toolCallId}`);
      case "reset-step":
        return this.#endings.clear();
      default:
        return;
    }
  }

  /** Returns the chunks that end all open parts. Tool calls end with the error. */
  endings(errorText: string): UIMessageChunk[] {
    return [...this.#endings.values()].map((ending) => ending(errorText));
  }
}

/** Appends a chunk to the stored form of a message, in which consecutive deltas are one chunk. */
export function appendCompact(chunks: UIMessageChunk[], chunk: UIMessageChunk): void {
  const last = chunks.at(-1);
  if ((chunk.type === "text-delta" || chunk.type === "reasoning-delta") && last?.type === chunk.type && last.id === chunk.id) {
    chunks[chunks.length - 1] = { ...last, ...chunk, delta: last.delta + chunk.delta };
  } else if (chunk.type !== "tool-input-delta") {
    chunks.push(chunk);
  }
}

/** Returns the value as `JSON.stringify` writes it, which is also what the AI SDK sends to models and pages. */
export function asJson<T>(value: T): T {
  return JSON.parse(JSON.stringify(value) ?? "null") as T;
}
