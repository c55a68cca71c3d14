/** Makes one model call inside a step, and streams its chunks. */
import type { StreamWriter } from "@callboard/sdk";
import type { FinishReason, ToolSet, UIMessageChunk } from "ai";
import { streamText, toUIMessageChunk } from "ai";

import { appendCompact, asJson } from "./chunks.js";
import { promptOf } from "./messages.js";
import { modelError } from "./model-errors.js";
import type { AgentOptions, AgentResult } from "./options.js";
import { writeChunks } from "./output.js";
import type { ToolCall } from "./tool-calls.js";
import { ToolCalls } from "./tool-calls.js";

/** The stored result of a model call. */
export interface ModelReply {
  readonly chunks: UIMessageChunk[];
  readonly calls: readonly ToolCall[];
  readonly finishReason: FinishReason | "stopped";
  readonly usage?: AgentResult["usage"];
}

/** Chunks that show nothing. They wait for the first token, which would otherwise wait for the stream's next batch. */
const OPENINGS = new Set(["start", "start-step", "text-start", "reasoning-start"]);

/** @param earlier The stored chunks of the earlier rounds. */
export async function callModel(
  options: AgentOptions,
  messageId: string,
  earlier: readonly UIMessageChunk[],
  out: StreamWriter<UIMessageChunk>,
): Promise<ModelReply> {
  const calls = new ToolCalls(options.tools ?? {}, earlier);
  const chunks: UIMessageChunk[] = [];
  const unsent: UIMessageChunk[] = earlier.length === 0 ? [{ type: "start", messageId }] : [];
  let end: Pick<ModelReply, "finishReason" | "usage"> | undefined;
  for await (const received of partsOf(options, messageId, earlier, calls, out.signal)) {
    if (received.type === "finish") {
      const { inputTokens = 0, outputTokens = 0 } = received.totalUsage;
      end = { finishReason: received.finishReason, usage: { inputTokens, outputTokens } };
    }
    const part = calls.add(received);
    const chunk = part && toUIMessageChunk(part, { tools: options.tools, sendStart: false, sendFinish: false, sendSources: true });
    if (chunk !== undefined) {
      appendCompact(chunks, chunk);
      unsent.push(chunk);
      if (!OPENINGS.has(chunk.type)) {
        await writeChunks(out, unsent.splice(0));
      }
    }
  }
  await out.close();
  if (out.stopped) {
    return asJson({ ...end, chunks, calls: [], finishReason: "stopped" });
  }
  if (end === undefined || end.finishReason === "error") {
    out.signal.throwIfAborted();
    throw modelError(new Error("the provider did not finish its response"), messageId, options.logger);
  }
  return asJson({ ...end, chunks, calls: calls.list });
}

/** Yields the parts of one call until it ends or is aborted. */
async function* partsOf(options: AgentOptions, messageId: string, earlier: readonly UIMessageChunk[], calls: ToolCalls, signal: AbortSignal) {
  const { messages, tools, stream: _, key: _key, errorText: _text, end: _end, signals: _signals, ...agent } = options;
  const { maxRounds: _rounds, approvalTimeout: _timeout, modelStep: _model, toolSteps: _tools, showToolErrors: _show, logger, ...settings } = agent;
  const finished = new AbortController();
  try {
    const result = streamText<ToolSet>({
      ...(settings as Pick<typeof settings, "model">),
      messages: await promptOf(messages, earlier, tools),
      tools: tools && calls.describe(),
      abortSignal: AbortSignal.any([signal, finished.signal]),
      // The node retries the step, and stores the number of its attempts.
      maxRetries: 0,
      onError: () => {},
    });
    for await (const part of result.stream) {
      if (part.type === "error") {
        throw part.error;
      }
      if (part.type === "abort") {
        return;
      }
      yield part;
    }
  } catch (error) {
    if (!signal.aborted) {
      throw modelError(error, messageId, logger);
    }
  } finally {
    // Leaving the loop does not close the provider's connection, which would go on generating paid tokens.
    finished.abort();
  }
}
