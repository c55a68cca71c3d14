/** Runs chats on a test node in this process, with the class behind `useChat` as their tabs. */
import { after } from "node:test";
import { setTimeout } from "node:timers/promises";

import { Chat } from "@ai-sdk/react";
import type { AgentSettings, ChatRequest } from "@callboard/ai-sdk";
import { defineChat } from "@callboard/ai-sdk";
import { CallboardChatTransport } from "@callboard/ai-sdk/transport";
import { silentLogger } from "@callboard/sdk";
import { connect } from "@callboard/sdk/browser";
import { TestNode } from "@callboard/sdk/testing";
import type { UIMessage } from "ai";

import { ModelCall, Queue, relayModel } from "./model.js";

const agents = new Map<string, (request: ChatRequest) => AgentSettings>();

export const node = await TestNode.start({
  ...defineChat({ name: "Chat", agent: (request) => (agents.get(request.chatId) as (request: ChatRequest) => AgentSettings)(request) }),
  logger: silentLogger,
});
export const client = connect({ server: String(node.connection.server) });
after(async () => {
  client.close();
  await node.stop();
});

export async function startChat(settings: Partial<AgentSettings> = {}) {
  const id = `chat-${agents.size}`;
  const calls = new Queue<ModelCall>();
  const requests: ChatRequest[] = [];
  const model = relayModel(({ prompt }, send) => calls.push(new ModelCall(prompt, send)));
  agents.set(id, (request) => {
    requests.push(request);
    return { model, logger: silentLogger, ...settings };
  });
  const transport = new CallboardChatTransport(client, "Chat");
  const open = async (): Promise<Chat<UIMessage>> => {
    const own = new CallboardChatTransport(client, "Chat");
    return new Chat({ id, transport: own, messages: await own.loadMessages(id) });
  };
  /** Answers the model call of a request, and waits for the reply's end. */
  const answer = async (request: Promise<void>, text = "Done"): Promise<ModelCall> => {
    const call = await calls.next();
    call.text(text).finish();
    await request;
    return call;
  };
  return { id, calls, requests, transport, open, answer, tab: await open() };
}

export async function until(condition: () => unknown): Promise<void> {
  while (!(await condition())) {
    await setTimeout(10);
  }
}

/** Lists the tool parts of a message as "ID STATE". */
export function toolsOf(message: UIMessage | undefined): string[] {
  return message?.parts.flatMap((part) => ("toolCallId" in part ? [`${part.toolCallId} ${part.state}`] : [])) ?? [];
}

export function textsOf(messages: readonly UIMessage[]): string[] {
  return messages.flatMap(({ parts }) => parts.flatMap((part) => (part.type === "text" ? [part.text] : [])));
}
