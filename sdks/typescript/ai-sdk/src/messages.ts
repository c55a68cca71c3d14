/** Builds a reply and the next prompt from stored chunks, so that the journal needs no copy of a prompt. */
import type { ModelMessage, ToolSet, UIMessage, UIMessageChunk } from "ai";
import { convertToModelMessages, readUIMessageStream } from "ai";

import { asJson } from "./chunks.js";
import { isOmitted } from "./sizes.js";

/** Returns the message that `useChat` would show for the chunks. */
export async function messageOf(id: string, chunks: readonly UIMessageChunk[]): Promise<UIMessage> {
  const stream = new ReadableStream<UIMessageChunk>({
    start(controller) {
      chunks.forEach((chunk) => controller.enqueue(chunk));
      controller.close();
    },
  });
  let message: UIMessage = { id, role: "assistant", parts: [] };
  for await (const snapshot of readUIMessageStream({ stream, terminateOnError: true })) {
    message = { ...snapshot, id };
  }
  return asJson(message);
}

/** Returns the prompt for the conversation and the reply so far. */
export async function promptOf(
  history: readonly (UIMessage | ModelMessage)[],
  reply: readonly UIMessageChunk[],
  tools: ToolSet | undefined,
): Promise<ModelMessage[]> {
  const historyTools = tools && acceptingOmissions(tools);
  const earlier = history.map(async (message) =>
    "parts" in message ? convertToModelMessages([message], { tools: historyTools, ignoreIncompleteToolCalls: true }) : [message],
  );
  const all = await Promise.all([...earlier, messageOf("", reply).then((message) => convertToModelMessages([message], { tools }))]);
  return all.flat().map(withoutApprovals).filter(({ content }) => content.length > 0);
}

/** A tool's `toModelOutput` expects the tool's own values, and would fail each later reply if it got a placeholder. */
function acceptingOmissions(tools: ToolSet): ToolSet {
  const entries = Object.entries(tools).map(([name, tool]) => {
    const toModelOutput = (call: { toolCallId: string; input: any; output: any }) =>
      isOmitted(call.input) || isOmitted(call.output) ? { type: "json", value: call.output } : tool.toModelOutput!(call);
    return [name, tool.toModelOutput === undefined ? tool : { ...tool, toModelOutput }];
  });
  return Object.fromEntries(entries) as ToolSet;
}

/** Only signals decide approvals. In a prompt, the AI SDK would act on them again. */
function withoutApprovals(message: ModelMessage): ModelMessage {
  const { content } = message;
  return typeof content === "string" ? message : ({ ...message, content: content.filter(({ type }) => !type.startsWith("tool-approval-")) } as ModelMessage);
}
