/** The agent loop: a model call, then its tool calls, until the model needs no tool. */
import type { CallboardError } from "@callboard/sdk";
import { isCallboardError } from "@callboard/sdk";
import type { ToolSet } from "ai";

import type { Decision } from "./chunks.js";
import { STOPPED_TEXT } from "./chunks.js";
import { promptOf } from "./messages.js";
import type { ModelReply } from "./model-step.js";
import { callModel } from "./model-step.js";
import type { AgentOptions, AgentResult, AgentWorkflow, StreamOptions } from "./options.js";
import { checkOptions } from "./options.js";
import { ReplyStream } from "./output.js";
import { ToolRound } from "./tool-round.js";
import { publicMessageOf, Transcript } from "./transcript.js";

const ROUNDS_DEFAULT = 20;
const CUT_OFF_TEXT = "The call did not run, because the model's response was cut off.";
const NOT_CALLED: ModelReply = { chunks: [], calls: [], finishReason: "stopped" };

/**
 * Runs an agent inside a workflow, and streams its reply as UI message chunks. A stop is not an error: the result then has
 * the reply so far. To run several agents in one run, give each a `wf.scope`, a `key` and, for approvals, `signals`.
 */
export function runAgent<Tools extends ToolSet = ToolSet>(wf: AgentWorkflow, options: AgentOptions<Tools>): Promise<AgentResult> {
  const run = async (): Promise<AgentResult> => {
    const result = await runRounds(wf, options as unknown as AgentOptions, new Transcript());
    return { ...result, message: publicMessageOf(result.message) };
  };
  return options.end === false ? run() : endStreamAfter(wf, options, run);
}

/** Runs `body`, and then ends the stream. If `body` fails or the run is cancelled, marks the stream as failed. */
export async function endStreamAfter<T>(wf: AgentWorkflow, options: StreamOptions, body: () => Promise<T>): Promise<T> {
  const { stream, key = wf.id, errorText } = options;
  let result: T;
  try {
    result = await body();
  } catch (error) {
    // Any other exception blocks the run, which continues after a deploy.
    if (isCallboardError(error)) {
      await wf.shielded().endStream("fail-stream", stream, key, { error: failureText(error, errorText) });
    }
    throw error;
  }
  await wf.shielded().endStream("end-stream", stream, key);
  return result;
}

/** Returns the text that readers see after a failure. */
export function failureText(error: CallboardError, errorText: StreamOptions["errorText"]): string {
  return errorText?.(error) || `The reply failed with ${error.reason}.`;
}

/** Runs the agent without ending its stream, and returns a `PrivateMessage`. After a failure, `transcript` has the completed calls. */
export async function runRounds(wf: AgentWorkflow, options: AgentOptions, transcript: Transcript): Promise<AgentResult> {
  checkOptions(options);
  const { maxRounds = ROUNDS_DEFAULT } = options;
  const stream = new ReplyStream(options.stream, options.key ?? wf.id);
  const approvals: Decision[] = [];
  const usage = { inputTokens: 0, outputTokens: 0 };
  for (let number = 1; ; number += 1) {
    const scope = wf.scope(`round-${number}`);
    const earlier = [...transcript.chunks];
    const call = scope.step("model", (step) => stream.within(step, (out) => callModel(options, stream.key, earlier, out)), options.modelStep);
    const reply = (await call) ?? NOT_CALLED;
    const tools = new ToolRound({ wf: scope, options, stream, transcript, prompt: () => promptOf(options.messages, earlier, options.tools) });
    const isWhole = reply.finishReason === "stop" || reply.finishReason === "tool-calls";
    transcript.chunks.push(...reply.chunks);
    await tools.run(isWhole ? reply.calls : []);
    approvals.push(...tools.approvals);
    usage.inputTokens += reply.usage?.inputTokens ?? 0;
    usage.outputTokens += reply.usage?.outputTokens ?? 0;
    if (isWhole && !tools.stopped && number < maxRounds && hasAllResults(reply)) {
      continue;
    }
    const finishReason = tools.stopped ? "stopped" : reply.finishReason;
    const endings = finishReason === "stopped" ? transcript.end(STOPPED_TEXT) : isWhole ? [] : transcript.end(CUT_OFF_TEXT);
    if (finishReason !== "stopped") {
      await stream.publish(wf, "finish", [...endings, { type: "finish", finishReason }]);
    }
    const text = reply.chunks.map((chunk) => (chunk.type === "text-delta" ? chunk.delta : "")).join("");
    return { text, message: await transcript.message(stream.key), finishReason, usage, approvals };
  }
}

/** Returns true if the model has called tools, and gets a result or an error for each call. */
function hasAllResults({ calls, chunks }: ModelReply): boolean {
  const hasInvalidCall = chunks.some((chunk) => chunk.type === "tool-input-error" && !chunk.providerExecuted);
  return (calls.length > 0 || hasInvalidCall) && calls.every(({ isExecutable }) => isExecutable);
}
