/** Runs one reply with both entry points of the installed adapter for the Vercel AI SDK. */
import assert from "node:assert/strict";

import { defineChat } from "@callboard/ai-sdk";
import { CallboardChatTransport } from "@callboard/ai-sdk/transport";
import { connect } from "@callboard/sdk/browser";
import { TestNode } from "@callboard/sdk/testing";
import { convertArrayToReadableStream, MockLanguageModelV4 } from "ai/test";

const usage = { inputTokens: { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 }, outputTokens: { total: 1, text: 1, reasoning: 0 } };
const model = new MockLanguageModelV4({
  doStream: async () => ({ stream: convertArrayToReadableStream([{ type: "finish", finishReason: { unified: "stop", raw: "stop" }, usage }]) }),
});
const node = await TestNode.start(defineChat({ name: "Chat", agent: () => ({ model }) }));
const client = connect({ server: String(node.connection.server) });
const transport = new CallboardChatTransport(client, "Chat");
const chunks = await transport.sendMessages({
  chatId: "c",
  messages: [{ id: "m", role: "user", parts: [{ type: "text", text: "Hello" }] }],
  trigger: "submit-message",
  messageId: undefined,
  abortSignal: undefined,
});
const types: string[] = [];
await chunks.pipeTo(new WritableStream({ write: ({ type }) => void types.push(type) }));
client.close();
await node.stop();
assert.deepEqual(types, ["start", "start-step", "finish-step", "finish"]);
