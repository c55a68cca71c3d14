/** Runs one tool call as a step. */
import type { StepContext, StreamWriter } from "@callboard/sdk";
import { isCallboardError } from "@callboard/sdk";
import type { FlexibleSchema, ModelMessage, Tool, UIMessageChunk } from "ai";
import { asSchema } from "ai";

import { asJson } from "./chunks.js";
import { errorTextOf } from "./model-errors.js";
import type { AgentOptions, AgentWorkflow } from "./options.js";
import type { ReplyStream } from "./output.js";
import { writeChunks } from "./output.js";
import type { ToolCall } from "./tool-calls.js";
import type { Transcript } from "./transcript.js";

/** What the tool calls of one round share. */
export interface Round {
  readonly wf: AgentWorkflow;
  readonly options: AgentOptions;
  readonly stream: ReplyStream;
  readonly transcript: Transcript;
  /** Returns the messages that the model received. */
  readonly prompt: () => Promise<ModelMessage[]>;
}

const STEP = Symbol.for("callboard.step");

/** Returns the step of a tool call, from the second argument of `execute`. Pass its `idempotencyKey` to other services. */
export function stepOf(options: { readonly toolCallId: string }): StepContext {
  const step = (options as { [STEP]?: StepContext })[STEP];
  if (step === undefined) {
    throw new TypeError("This tool call has no step. Pass the second argument of execute, and run the tool with runAgent or defineChat.");
  }
  return step;
}

/** Returns the chunk with the call's result or error, or null if a stop prevented or aborted the call. */
export async function runTool(round: Round, name: string, call: ToolCall): Promise<UIMessageChunk | null> {
  const { wf, options, stream } = round;
  try {
    return await wf.step(name, (step) => stream.within(step, (out) => attempt(round, call, step, out)), options.toolSteps?.[call.name]);
  } catch (error) {
    if (!isCallboardError(error) || error.reason === "RUN_CANCELLED") {
      throw error;
    }
    // The attempts are used up, or the result is too large. The model can tell the user.
    return failure(call, error);
  }
}

async function attempt(round: Round, call: ToolCall, step: StepContext, out: StreamWriter<UIMessageChunk>): Promise<UIMessageChunk | null> {
  try {
    const output = asJson(await execute(round, call, step, out));
    return { type: "tool-output-available", toolCallId: call.id, output };
  } catch (error) {
    if (out.stopped) {
      return null;
    }
    if (out.signal.aborted || (isCallboardError(error) && error.retry !== "never")) {
      throw error;
    }
    return failure(call, error);
  } finally {
    // The tool has had its effect, so a lost preliminary output must not cause another attempt.
    await out.close().catch(() => {});
  }
}

async function execute({ options, prompt }: Round, call: ToolCall, step: StepContext, out: StreamWriter<UIMessageChunk>): Promise<unknown> {
  const tool = options.tools?.[call.name] as Tool | undefined;
  if (tool?.execute === undefined) {
    throw new Error(`The tool "${call.name}" is no longer available.`);
  }
  const input = call.needsParsing ? await parse(tool.inputSchema, call.input) : call.input;
  const given = options.toolsContext?.[call.name];
  const context = tool.contextSchema === undefined ? given : await parse(tool.contextSchema, given);
  const facts = { toolCallId: call.id, messages: await prompt(), abortSignal: out.signal, context, [STEP]: step };
  const result: unknown = tool.execute(input, facts);
  if (!(Symbol.asyncIterator in Object(result))) {
    return result;
  }
  let last: unknown;
  for await (const output of result as AsyncIterable<unknown>) {
    last = output;
    await writeChunks(out, [{ type: "tool-output-available", toolCallId: call.id, output, preliminary: true }]);
  }
  return last;
}

async function parse(schema: FlexibleSchema, value: unknown): Promise<unknown> {
  const result = (await asSchema(schema).validate?.(value)) ?? { success: true, value };
  if (!result.success) {
    throw result.error;
  }
  return result.value;
}

function failure(call: ToolCall, error: unknown): UIMessageChunk {
  return { type: "tool-output-error", toolCallId: call.id, errorText: errorTextOf(error) };
}
