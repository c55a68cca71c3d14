/** Tests what a chat stores, and what its model and its tabs see of it. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { jsonAction } from "@callboard/sdk";
import { tool } from "ai";
import { z } from "zod";

import { client, node, startChat, textsOf, toolsOf, until } from "./support/chat.js";
import { Queue } from "./support/model.js";

const plain = (execute: () => unknown) => tool({ inputSchema: z.object({}), execute });
const operate = (run: string, action: string, options?: object) => node.client.invoke({ system: "default", type: "ChatRun", key: run }, jsonAction<object | undefined, unknown>(action), options);
const unfinishedReply = (chat: string) => client.call<string>({ type: "Chat", key: chat }, "unfinished");

/** Returns the id of the reply after `previous`, once it has found the chat's first reply unfinished. */
async function waitingReply(chat: string, previous: string): Promise<string> {
  await until(async () => (await unfinishedReply(chat)) !== previous);
  const reply = await unfinishedReply(chat);
  await until(async () => {
    // The chat starts the run with a one-way call, which may not have arrived yet.
    const run = await client.workflow("ChatRun", reply).status().catch((error) => assert.equal(error.reason, "UNKNOWN_RUN"));
    assert.equal(run?.status ?? "running", "running");
    return run?.waiting.some(({ name }) => name.startsWith("earlier-1/pause-"));
  });
  return reply;
}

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
  const first = await unfinishedReply(id);
  await transport.stop(id);
  void tab.sendMessage({ text: "Two" });
  const second = await waitingReply(id, first);
  const third = tab.sendMessage({ text: "Three" });
  await waitingReply(id, second);
  finish();
  const { prompt, results } = await answer(third);
  assert.deepEqual([prompt.map(({ role }) => role), results], [["user", "assistant", "tool", "user", "user"], { a: "booked" }]);
});

test("a terminated reply does not hold up later ones, also after its run has expired", async () => {
  const { id, tab, calls, transport, answer } = await startChat();
  void tab.sendMessage({ text: "One" });
  (await calls.next()).text("Lost");
  await until(() => textsOf(tab.messages).includes("Lost"));
  await operate(String(tab.lastMessage?.id), "terminate");
  await answer(tab.sendMessage({ text: "Two" }));
  assert.deepEqual(textsOf(await transport.loadMessages(id)), ["One", "Two", "Done"]);
  await node.advance("31d");
  await assert.rejects(client.workflow("ChatRun", String(tab.messages[1]?.id)).status(), { reason: "UNKNOWN_RUN" });
  await answer(tab.sendMessage({ text: "Three" }));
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
  const blocked = await unfinishedReply(id);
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

test("a stored reply omits only its large values, and the chat goes on", async () => {
  const sized = tool({
    inputSchema: z.object({ bytes: z.number() }),
    execute: ({ bytes }) => ({ data: "x".repeat(bytes) }),
    toModelOutput: ({ output }) => ({ type: "json", value: output.data.length }),
  });
  for (const sizes of [[600_000], [700_000, 700_000], Array<number>(6).fill(100_000)]) {
    const { tab, calls, answer } = await startChat({ tools: { sized } });
    const first = tab.sendMessage({ text: "One" });
    sizes.reduce((call, bytes, index) => call.tool(`big${index}`, "sized", { bytes }), await calls.next()).tool("small", "sized", { bytes: 5_000 }).finish();
    await answer(first);
    const second = tab.sendMessage({ text: "Two" });
    await until(() => tab.error ?? calls.items.length === 3);
    assert.ifError(tab.error);
    const omitted = sizes.map((bytes, index) => [`big${index}`, { omittedBytes: bytes + '{"data":""}'.length }]);
    assert.deepEqual((await answer(second)).results, { ...Object.fromEntries(omitted), small: 5_000 });
  }
});

test("a reply whose text is too large for the chat keeps its calls and the text's beginning", async () => {
  const { id, tab, calls, transport, answer } = await startChat({ tools: { book: plain(() => "booked") } });
  const first = tab.sendMessage({ text: "One" });
  (await calls.next()).text("x".repeat(600_000)).tool("a", "book").finish();
  await answer(first, "y".repeat(600_000));
  const messages = await transport.loadMessages(id);
  assert.deepEqual([toolsOf(messages[1]), textsOf(messages).map((text) => text.at(0))], [["a output-available"], ["O", "x", "y"]]);
});

test("a message that is too large differs from a chat that is full", async () => {
  const { tab, answer } = await startChat();
  const photo = (bytes: number) => ({ files: [{ type: "file" as const, mediaType: "image/png", url: `data:image/png;base64,${Buffer.alloc(bytes).toString("base64")}` }] });
  await tab.sendMessage(photo(400_000));
  assert.equal(Object(tab.error).reason, "MESSAGE_TOO_LARGE");
  await answer(tab.sendMessage(photo(200_000)));
  await tab.sendMessage(photo(200_000));
  assert.equal(Object(tab.error).reason, "CHAT_FULL");
});

test("a file that the host cannot read is refused, and does not break later messages", async () => {
  const { tab, answer } = await startChat();
  for (const url of ["blob:null/1234", "data:image/png", "not a URL"]) {
    await tab.sendMessage({ text: "See", files: [{ type: "file", mediaType: "image/png", url }] });
    assert.match(String(tab.error?.message), /must be a data:, https: or http: URL/);
  }
  assert.equal((await answer(tab.sendMessage({ text: "Hello" }))).prompt.length, 1);
});

test("a stale tab cannot delete or overwrite the messages of another tab", async () => {
  const { id, tab, calls, transport, open, answer } = await startChat();
  const refused = async (request: Promise<void>): Promise<void> => {
    const count = calls.items.length;
    let isOver = false;
    void request.then(() => (isOver = true));
    await until(() => isOver || calls.items.length > count);
    assert.equal(Object(tab.error).reason, "CHAT_CONFLICT");
  };
  await answer(tab.sendMessage({ text: "One" }), "1");
  const messageId = String(tab.messages[0]?.id);
  const other = await open();
  await answer(other.sendMessage({ text: "Two" }), "2");
  await refused(tab.regenerate());
  await refused(tab.sendMessage({ text: "Edited", messageId }));
  assert.deepEqual(textsOf(await transport.loadMessages(id)), ["One", "1", "Two", "2"]);

  await answer(other.sendMessage({ text: "First", messageId }), "3");
  await refused(tab.regenerate());
  await answer(other.sendMessage({ text: "Second" }), "4");
  await answer((await open()).regenerate({ messageId }), "5");
  assert.deepEqual(textsOf(await transport.loadMessages(id)), ["First", "5"]);
});

test("the agent receives the option body", async () => {
  const { tab, requests, answer } = await startChat();
  await answer(tab.sendMessage({ text: "One" }, { body: { model: "large" } }));
  assert.deepEqual(Object(requests[0]).body, { model: "large" });
});
