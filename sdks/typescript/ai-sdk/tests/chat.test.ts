/** Tests what a chat stores, and what its model and its tabs see of it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { jsonAction } from "@callboard/sdk";
import { tool } from "ai";
import { z } from "zod";

import { client, node, startChat, textsOf, toolsOf, until } from "./support/chat.js";
import { Queue } from "./support/model.js";

const plain = (execute: () => unknown) => tool({ inputSchema: z.object({}), execute });
const operate = (run: string, action: string) => node.client.invoke({ system: "default", type: "ChatRun", key: run }, jsonAction(action), undefined);

test("a message during a wait for approval sees the calls that the stopped reply has made", async () => {
  const { tab, calls, transport, answer } = await startChat({ tools: { book: plain(() => "booked") }, toolApproval: { book: "user-approval" } });
  void tab.sendMessage({ text: "Book both" });
  (await calls.next()).tool("a", "book").tool("b", "book").finish();
  await until(() => toolsOf(tab.lastMessage).includes("b approval-requested"));
  await transport.respondToApproval(String(tab.lastMessage?.id), { id: "a", approved: true });
  await until(() => toolsOf(tab.lastMessage).includes("a output-available"));
  const { results } = await answer(tab.sendMessage({ text: "Did you?" }));
  assert.deepEqual(results, { a: "booked", b: "The reply was stopped before this call had a result." });
});

test("later messages wait for a tool that ignores the stop", async () => {
  const started = new Queue<() => void>();
  const { id, tab, calls, transport, answer } = await startChat({ tools: { book: plain(() => new Promise((resolve) => started.push(() => resolve("booked")))) } });
  void tab.sendMessage({ text: "One" });
  (await calls.next()).tool("a", "book").finish();
  const finish = await started.next();
  await transport.stop(id);
  void tab.sendMessage({ text: "Two" });
  await setTimeout(200);
  const third = tab.sendMessage({ text: "Three" });
  await setTimeout(500);
  finish();
  const { prompt, results } = await answer(third);
  assert.deepEqual([prompt.map(({ role }) => role), results], [["user", "assistant", "tool", "user", "user"], { a: "booked" }]);
});

test("a terminated reply does not hold up the next one", async () => {
  const { id, tab, calls, transport, answer } = await startChat();
  void tab.sendMessage({ text: "One" });
  (await calls.next()).text("Lost");
  await until(() => textsOf(tab.messages).includes("Lost"));
  await operate(String(tab.lastMessage?.id), "terminate");
  await answer(tab.sendMessage({ text: "Two" }));
  assert.deepEqual(textsOf(await transport.loadMessages(id)), ["One", "Two", "Done"]);
});

test("a blocked reply fails the next one, until it is terminated", async () => {
  let isBroken = true;
  const { id, tab, requests, answer } = await startChat({
    get maxRounds() {
      assert.ok(!isBroken);
      return 1;
    },
  });
  void tab.sendMessage({ text: "One" });
  await until(() => requests.length > 0);
  const blocked = await client.call<string>({ type: "Chat", key: id }, "unfinished");
  await assert.rejects(client.workflow("ChatRun", blocked).result(), { reason: "RUN_BLOCKED" });
  await tab.sendMessage({ text: "Two" });
  assert.equal(tab.error?.message, "The reply failed with EARLIER_REPLY_BLOCKED.");
  await operate(blocked, "terminate");
  isBroken = false;
  await answer(tab.sendMessage({ text: "Three" }));
});

test("a failed reply keeps its completed calls, and a reloaded tab shows them and the error", async () => {
  const { tab, calls, open, answer } = await startChat({ tools: { book: plain(() => "booked") } });
  const first = tab.sendMessage({ text: "One" });
  (await calls.next()).text("Booking").tool("a", "book").finish();
  (await calls.next()).fail({ isRetryable: false });
  await first;
  const reloaded = await open();
  await reloaded.resumeStream();
  assert.deepEqual([textsOf(reloaded.messages), toolsOf(reloaded.lastMessage)], [["One", "Booking"], ["a output-available"]]);
  assert.equal(reloaded.error?.message, "The reply failed with MODEL_REJECTED.");
  assert.deepEqual((await answer(reloaded.sendMessage({ text: "Two" }))).results, { a: "booked" });
  await reloaded.resumeStream();
  assert.equal(reloaded.status, "ready");
});

test("the retry of a failed reply replaces its stored failure", async () => {
  const { id, tab, calls, transport } = await startChat({ tools: { book: plain(() => "booked") } });
  const first = tab.sendMessage({ text: "One" });
  (await calls.next()).tool("a", "book").finish();
  (await calls.next()).fail({ isRetryable: false });
  await first;
  const run = client.workflow("ChatRun", String(tab.lastMessage?.id));
  await assert.rejects(run.result());
  await operate(run.id, "retry");
  (await calls.next()).tool("b", "book").finish();
  (await calls.next()).fail({ isRetryable: false });
  await assert.rejects(run.result(), { reason: "MODEL_REJECTED" });
  assert.deepEqual(toolsOf((await transport.loadMessages(id)).at(-1)), ["a output-available", "b output-available"]);
  await operate(run.id, "retry");
  (await calls.next()).finish();
  await run.result();
  assert.ok(!JSON.stringify(await transport.loadMessages(id)).includes("data-error"));
});

test("a cancelled reply keeps the completed calls of its unfinished round", async () => {
  const tools = { find: plain(() => "found"), book: plain(() => assert.fail()) };
  const { tab, calls, answer } = await startChat({ tools, toolApproval: { book: "user-approval" } });
  const first = tab.sendMessage({ text: "One" });
  (await calls.next()).tool("a", "find").tool("b", "book").finish();
  await until(() => toolsOf(tab.lastMessage).join() === "a output-available,b approval-requested");
  await operate(String(tab.lastMessage?.id), "cancel");
  await first;
  const { results } = await answer(tab.sendMessage({ text: "Two" }));
  assert.deepEqual(results, { a: "found", b: "The reply failed before this call had a result." });
});

test("the model sees a tool's exception in all turns, and a page only if the agent allows it", async () => {
  const secret = "postgres://user:secret@db";
  const tools = { find: plain(() => Promise.reject(new Error(secret))) };
  for (const showToolErrors of [undefined, true]) {
    const { id, tab, calls, transport, answer } = await startChat({ tools, showToolErrors });
    const first = tab.sendMessage({ text: "One" });
    (await calls.next()).tool("a", "find").finish();
    const prompts = [await answer(first), await answer(tab.sendMessage({ text: "Two" }))];
    assert.deepEqual(prompts.map(({ results }) => results["a"]), [secret, secret]);
    const shown = [tab.messages, await transport.loadMessages(id)].map((messages) => Object(messages[1]?.parts[1]).errorText);
    assert.deepEqual(shown, Array(2).fill(showToolErrors ? secret : "The tool failed."));
  }
});
