/** Writes the chunks of a reply to its stream. */
import type { StepContext, StreamType, StreamWriter } from "@callboard/sdk";
import { ActorError, Code, isCallboardError } from "@callboard/sdk";
import type { UIMessageChunk } from "ai";

import { asJson } from "./chunks.js";
import type { AgentWorkflow } from "./options.js";
import { storable } from "./sizes.js";

/** A stream's limit for one value. */
const CHUNK_BYTES_MAX = 128 * 1_024;
/** JSON needs up to six bytes for one character. */
const DELTA_PIECES = /[^]{1,16000}/gu;
/** The errors of a write that a further attempt would get too, possibly after paying for another model call. */
const FINAL_REASONS = new Set(["STREAM_ENDED", "PAYLOAD_TOO_LARGE"]);

/** The stream of one reply. */
export class ReplyStream {
  readonly #type: StreamType<UIMessageChunk>;
  readonly key: string;

  constructor(type: StreamType<UIMessageChunk>, key: string) {
    this.#type = type;
    this.key = key;
  }

  /** Runs `body` with the step's writer. Returns null without running it if the stream is stopped. */
  async within<T>(step: StepContext, body: (out: StreamWriter<UIMessageChunk>) => Promise<T>): Promise<T | null> {
    try {
      const out = await step.writeStream(this.#type, this.key);
      return out.stopped ? null : storable(await body(out), step);
    } catch (error) {
      throw isCallboardError(error) && FINAL_REASONS.has(error.reason) ? new ActorError(Code.FAILED_PRECONDITION, error.reason, error.message) : error;
    }
  }

  /** Writes chunks in a step of their own, so that readers see only facts that the run has stored. Returns false after a stop. */
  async publish(wf: AgentWorkflow, name: string, chunks: readonly UIMessageChunk[]): Promise<boolean> {
    const isOpen = await wf.step(name, (step) =>
      this.within(step, async (out) => {
        await writeChunks(out, chunks);
        await out.close();
        return !out.stopped;
      }),
    );
    return isOpen === true;
  }
}

export async function writeChunks(out: StreamWriter<UIMessageChunk>, chunks: readonly UIMessageChunk[]): Promise<void> {
  for (const chunk of chunks.flatMap(fit)) {
    await out.write(asJson(chunk));
  }
}

/** Splits or shortens a chunk that is too large for a stream. The model and the run's result still get all of it. */
function fit(chunk: UIMessageChunk): UIMessageChunk[] {
  const bytes = Buffer.byteLength(JSON.stringify(chunk));
  if (bytes <= CHUNK_BYTES_MAX) {
    return [chunk];
  }
  switch (chunk.type) {
    case "text-delta":
    case "reasoning-delta":
      return (chunk.delta.match(DELTA_PIECES) ?? []).map((delta) => ({ type: chunk.type, id: chunk.id, delta }));
    case "tool-input-available":
    case "tool-input-error":
      return [{ ...chunk, input: { omittedBytes: bytes }, ...("errorText" in chunk && { errorText: chunk.errorText.slice(0, 1_000) }) }];
    case "tool-output-available":
      return [{ ...chunk, output: { omittedBytes: bytes } }];
    case "tool-output-error":
      return [{ ...chunk, errorText: chunk.errorText.slice(0, 1_000) }];
    case "file":
    case "reasoning-file":
    case "tool-input-delta":
      return [];
    default:
      return "providerMetadata" in chunk ? [{ ...chunk, providerMetadata: undefined }] : [chunk];
  }
}
