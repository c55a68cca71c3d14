/** Runs agents on a test node, in this process. */
import { after } from "node:test";

import type { AgentResult, AgentSettings, Approval } from "@callboard/ai-sdk";
import { runAgent } from "@callboard/ai-sdk";
import type { CallOptions, StreamState, WorkflowRun } from "@callboard/sdk";
import { defineStream, defineWorkflow, silentLogger } from "@callboard/sdk";
import { TestNode } from "@callboard/sdk/testing";
import type { MockLanguageModelV4 } from "ai/test";
import type { UIMessageChunk } from "ai";

import { ModelCall, Queue, relayModel } from "./model.js";

export const QUESTION = "Where is my parcel?";
export const replies = defineStream<UIMessageChunk>({ type: "Reply" });
const agents = new Map<string, AgentSettings>();
const workflow = defineWorkflow({
  name: "Agent",
  run: (wf) => runAgent(wf, { ...(agents.get(wf.id) as AgentSettings), stream: replies, messages: [{ role: "user", content: QUESTION }] }),
});

export const node = await TestNode.start({ workflows: [workflow], streams: [replies], logger: silentLogger });
after(() => node.stop());

export interface Agent {
  readonly run: WorkflowRun<void, AgentResult, { approval: Approval | unknown; stop: void }, CallOptions>;
  readonly model: MockLanguageModelV4;
  readonly calls: Queue<ModelCall>;
  /** Waits until the stream has `count` chunks of this type. */
  seen(type: UIMessageChunk["type"], count?: number): Promise<readonly UIMessageChunk[]>;
  /** Waits for the stream's end. */
  streamed(): Promise<StreamState<UIMessageChunk>>;
  stop(): Promise<void>;
}

export async function startAgent(settings: Partial<AgentSettings> = {}): Promise<Agent> {
  const id = `run-${agents.size}`;
  const calls = new Queue<ModelCall>();
  const model = relayModel(({ prompt }, send) => calls.push(new ModelCall(prompt, send)));
  const run = node.client.workflow(workflow, id);
  agents.set(id, { model, logger: silentLogger, modelStep: { retry: { pause: 10 } }, ...settings });
  await run.start();
  return {
    run,
    model,
    calls,
    async seen(type, count = 1) {
      for await (const { values } of node.client.followStream(replies, id)) {
        if (values.filter((chunk) => chunk.type === type).length >= count) {
          return values;
        }
      }
      throw new Error(`The stream has ended without ${count} chunks of the type ${type}.`);
    },
    streamed: () => node.client.readStream(replies, id),
    stop: () => node.client.stopStream(replies, id),
  };
}

export function textOf(chunks: readonly UIMessageChunk[]): string {
  return chunks.map((chunk) => (chunk.type === "text-delta" ? chunk.delta : "")).join("");
}

/** Lists the tool parts of a result as "ID STATE". */
export function toolStates({ message }: AgentResult): string[] {
  return message.parts.flatMap((part) => ("toolCallId" in part ? [`${part.toolCallId} ${part.state}`] : []));
}
