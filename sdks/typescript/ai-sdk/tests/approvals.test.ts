/** Tests tools that need a person's approval. browser.test.ts tests who may approve. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { StringValueSchema } from "@bufbuild/protobuf/wkt";
import type { AgentSettings } from "@callboard/ai-sdk";
import { agentSignals, runAgent } from "@callboard/ai-sdk";
import { defineWorkflow } from "@callboard/sdk";
import { protobufAction } from "@callboard/sdk/codegenv1";
import { tool } from "ai";
import { z } from "zod";

import { node, replies, startAgent, toolStates } from "./support/agent.js";
import { ModelCall, Queue, relayModel } from "./support/model.js";

/** Starts an agent whose tool `pay` is free below 10, needs an approval below 1,000, and is denied above. */
async function startPayer(settings: Partial<AgentSettings> = {}) {
  const paid = new Queue<number>();
  const pay = tool({ inputSchema: z.object({ cents: z.number() }), execute: ({ cents }) => void paid.push(cents) });
  const policy = ({ cents }: { cents: number }) => (cents < 10 ? undefined : cents < 1_000 ? "user-approval" : ({ type: "denied", reason: "Too much." } as const));
  return { paid, ...(await startAgent({ tools: { pay }, toolApproval: { pay: policy } as AgentSettings["toolApproval"], ...settings })) };
}

test("each call runs as soon as it is allowed, also after days, with the arguments that were stored", async () => {
  const { run, calls, paid, seen, streamed } = await startPayer();
  const first = await calls.next();
  [1, 20, 30, 5_000].forEach((cents, index) => first.tool("abcd"[index] as string, "pay", { cents }));
  first.finish();
  await seen("tool-approval-request", 3);
  await seen("tool-output-available");
  await node.advance("5d");
  await run.signal("approval", { id: "c", approved: true, input: { cents: 999 } });
  await seen("tool-output-available", 2);
  await run.signal("approval", { id: "b", approved: false, reason: "Not today." });
  const second = await calls.next();
  second.finish();
  assert.deepEqual([paid.items, second.results], [[1, 30], { a: null, b: "Not today.", c: null, d: "Too much." }]);
  const approvals = [{ id: "c", approved: true, approver: null }, { id: "b", approved: false, reason: "Not today.", approver: null }];
  assert.deepEqual((await run.result()).approvals, approvals);
  assert.deepEqual((await streamed()).values.flatMap((chunk) => (chunk.type === "data-approval" ? [chunk.data] : [])), approvals);
});

test("early, malformed, unknown and repeated signals approve nothing, even if the provider repeats an id", async () => {
  const { run, calls, paid, seen } = await startPayer();
  await run.signal("approval", { id: "a", approved: true });
  (await calls.next()).tool("a", "pay", { cents: 20 }).tool("a", "pay", { cents: 30 }).finish();
  await seen("tool-approval-request", 2);
  for (const value of [undefined, null, "a", [], { id: "a" }, { id: "a", approved: "yes" }, { id: "a", approved: true, reason: 1 }, { id: "z", approved: true }]) {
    await run.signal("approval", value);
  }
  await node.client.invoke({ system: "default", type: "Agent", key: run.id }, protobufAction("signal.approval", StringValueSchema, StringValueSchema), { value: "a" });
  for (const [id, approved] of [["a", false], ["a", true], ["a_2", true], ["a", true]] as const) {
    await run.signal("approval", { id, approved });
  }
  (await calls.next()).tool("a", "pay", { cents: 40 }).finish();
  await seen("tool-approval-request", 3);
  await run.signal("approval", { id: "a", approved: true });
  await run.signal("approval", { id: "a_3", approved: false });
  (await calls.next()).finish();
  assert.deepEqual([toolStates(await run.result()), paid.items], [["a output-denied", "a_2 output-available", "a_3 output-denied"], [30]]);
});

test("the timeout denies, and other signals do not extend it", async () => {
  const { run, calls, paid, seen } = await startPayer({ approvalTimeout: "3d" });
  (await calls.next()).tool("a", "pay", { cents: 20 }).finish();
  await seen("tool-approval-request");
  await node.advance("2d");
  await run.signal("approval", { id: "other", approved: true });
  await node.settle();
  assert.equal(calls.items.length, 1);
  const advanced = node.advance("25h");
  (await calls.next()).finish();
  await advanced;
  assert.deepEqual([(await run.result()).approvals, paid.items], [[{ id: "a", approved: false, reason: "Nobody approved the call in time.", approver: null }], []]);
});

test("after a stop, neither the signal stop nor an approval runs the tool", async () => {
  for (const [signal, value] of [["stop", undefined], ["approval", { id: "a", approved: true }]] as const) {
    const { run, calls, paid, seen, stop } = await startPayer();
    (await calls.next()).tool("a", "pay", { cents: 20 }).finish();
    await seen("tool-approval-request");
    await stop();
    await run.signal(signal, value);
    assert.deepEqual([(await run.result()).finishReason, paid.items, calls.items.length], ["stopped", [], 1]);
  }
});

test("a cancellation during the wait fails the stream", async () => {
  const pay = tool({ inputSchema: z.object({}), needsApproval: true, execute: (): string => assert.fail() });
  const { run, calls, seen, streamed } = await startAgent({ tools: { pay } });
  (await calls.next()).tool("a", "pay").finish();
  await seen("tool-approval-request");
  await node.settle();
  await run.cancel();
  assert.equal((await streamed()).status, "failed");
  await assert.rejects(run.result(), { reason: "RUN_CANCELLED" });
});

test("parallel agents receive their own decisions and stops, and are refused without signals of their own", async () => {
  const pay = tool({ inputSchema: z.object({}), needsApproval: true, execute: () => "paid" });
  const model = relayModel(({ prompt }, send) => {
    const call = new ModelCall(prompt, send);
    (prompt.length === 1 ? call.tool("same", "pay") : call).finish();
  });
  const names = ["a", "b", "c"];
  const team = defineWorkflow({
    name: "Team",
    signals: Object.fromEntries(names.flatMap((name) => [[`approval_${name}`, agentSignals.approval], [`stop_${name}`, agentSignals.stop]])),
    run(wf, hasSignals: boolean) {
      const agents = names.map((name) => {
        const signals = hasSignals ? { signals: { approval: `approval_${name}`, stop: `stop_${name}` } } : {};
        return runAgent(wf.scope(name), { stream: replies, key: wf.id + name, messages: [{ role: "user", content: "Pay" }], model, tools: { pay }, ...signals });
      });
      return Promise.all(agents);
    },
  });
  await node.deploy([], [team], [replies]);
  await assert.rejects(node.client.workflow(team, "shared").run(false), { reason: "RUN_BLOCKED", message: /option "signals"/ });

  const run = node.client.workflow(team, "own");
  await run.start(true);
  await node.settle();
  await run.signal("stop_c", undefined);
  await run.signal("approval_b", { id: "same", approved: false });
  await run.signal("approval_a", { id: "same", approved: true });
  assert.deepEqual((await run.result()).flatMap(toolStates), ["same output-available", "same output-denied", "same output-error"]);
});
