/** The agent loop: a model call, then its tool calls, until the model needs no tool. */
import type { CallboardError } from "@callboard/sdk";
import { isCallboardError } from "@callboard/sdk";
import type { ToolSet, UIMessageChunk } from "ai";

import type { Decision } from "./chunks.js";
import { OpenParts, STOPPED_TEXT } from "./chunks.js";
import { messageOf, promptOf } from "./messages.js";
import type { ModelReply } from "./model-step.js";
import { callModel } from "./model-step.js";
import type { AgentOptions, AgentResult, AgentWorkflow, StreamOptions } from "./options.js";
import { ReplyStream } from "./output.js";
import { ToolRound } from "./tool-round.js";

const ROUNDS_DEFAULT = 20;
const CUT_OFF_TEXT = "The call did not run, because the model's response was cut off.";
const NOT_CALLED: ModelReply = { chunks: [], calls: [], finishReason: "stopped" };

/**
 * Runs an agent inside a workflow, and streams its reply as UI message chunks. A stop is not an error: the result then has
 * the reply so far. To run several agents in one run, give each a `wf.scope` and a `key`.
 */
export function runAgent<Tools extends ToolSet = ToolSet>(wf: AgentWorkflow, options: AgentOptions<Tools>): Promise<AgentResult> {
  const run = (): Promise<AgentResult> => loop(wf, options as unknown as AgentOptions);
  return options.end === false ? run() : endStreamAfter(wf, options, run);
}

/** Runs `body`, and then ends the stream. If `body` fails or the run is cancelled, marks the stream as failed. */
export async function endStreamAfter<T>(wf: AgentWorkflow, options: StreamOptions, body: () => Promise<T>): Promise<T> {
  const { stream, key = wf.id, errorText = defaultErrorText } = options;
  let result: T;
  try {
    result = await body();
  } catch (error) {
    // Any other exception blocks the run, which continues after a deploy.
    if (isCallboardError(error)) {
      await wf.shielded().endStream("fail-stream", stream, key, { error: errorText(error) || defaultErrorText(error) });
    }
    throw error;
  }
  await wf.shielded().endStream("end-stream", stream, key);
  return result;
}

function defaultErrorText({ reason }: CallboardError): string {
  return `The reply failed with ${reason}.`;
}

async function loop(wf: AgentWorkflow, options: AgentOptions): Promise<AgentResult> {
  const { maxRounds = ROUNDS_DEFAULT } = options;
  const stream = new ReplyStream(options.stream, options.key ?? wf.id);
  const chunks: UIMessageChunk[] = [];
  const approvals: Decision[] = [];
  const usage = { inputTokens: 0, outputTokens: 0 };
  for (let number = 1; ; number += 1) {
    const scope = wf.scope(`round-${number}`);
    const earlier = [...chunks];
    const call = scope.step("model", (step) => stream.within(step, (out) => callModel(options, stream.key, earlier, out)), options.modelStep);
    const reply = (await call) ?? NOT_CALLED;
    const tools = new ToolRound({ wf: scope, options, stream, prompt: () => promptOf(options.messages, earlier, options.tools) });
    const isWhole = reply.finishReason === "stop" || reply.finishReason === "tool-calls";
    await tools.run(isWhole ? reply.calls : []);
    chunks.push(...reply.chunks, ...tools.chunks);
    approvals.push(...tools.approvals);
    usage.inputTokens += reply.usage?.inputTokens ?? 0;
    usage.outputTokens += reply.usage?.outputTokens ?? 0;
    if (isWhole && !tools.stopped && number < maxRounds && hasAllResults(reply)) {
      continue;
    }
    const finishReason = tools.stopped ? "stopped" : reply.finishReason;
    const endings = finishReason === "stopped" ? endingsOf(chunks, STOPPED_TEXT) : isWhole ? [] : endingsOf(chunks, CUT_OFF_TEXT);
    if (finishReason !== "stopped") {
      await stream.publish(wf, "finish", [...endings, { type: "finish", finishReason }]);
    }
    const text = reply.chunks.map((chunk) => (chunk.type === "text-delta" ? chunk.delta : "")).join("");
    return { text, message: await messageOf(stream.key, [...chunks, ...endings]), finishReason, usage, approvals };
  }
}

/** Returns true if the model has called tools, and gets a result or an error for each call. */
function hasAllResults({ calls, chunks }: ModelReply): boolean {
  const hasInvalidCall = chunks.some((chunk) => chunk.type === "tool-input-error" && !chunk.providerExecuted);
  return (calls.length > 0 || hasInvalidCall) && calls.every(({ isExecutable }) => isExecutable);
}

function endingsOf(chunks: readonly UIMessageChunk[], errorText: string): UIMessageChunk[] {
  const open = new OpenParts();
  chunks.forEach((chunk) => open.add(chunk));
  return open.endings(errorText);
}
