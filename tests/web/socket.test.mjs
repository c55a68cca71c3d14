// Tests the frames, limits and access checks of /v1/socket with a third-party WebSocket client.
import assert from "node:assert/strict";
import { on, once } from "node:events";
import { test } from "node:test";

import WebSocket from "ws";

import { gate } from "./build/lots.js";
import { ADMIN, startSecureNode } from "./secure-node.mjs";

const node = await startSecureNode("https://shop.example");

/** Opens a socket, and authenticates it if a token is given. */
async function open(context, token, { query = "", ...options } = {}) {
  const ws = new WebSocket(`${node.url}/v1/socket${query}`, options);
  context.after(() => ws.terminate());
  const frames = on(ws, "message");
  const closed = new Promise((resolve) => ws.on("close", (code, reason) => resolve(`${code} ${reason}`)));
  await once(ws, "open");
  const text = async () => String((await frames.next()).value[0]);
  const next = async () => JSON.parse(await text());
  const send = (frame) => ws.send(frame.constructor === Object ? JSON.stringify(frame) : frame);
  const ask = (frame) => (send(frame), next());
  if (token) {
    assert.deepEqual(await ask({ op: "hello", token }), { op: "welcome" });
  }
  return { ws, closed, text, next, send, ask };
}

const call = (id, key, action, value, op = "call") => ({ op, id, type: "Item", key, action, value });

test("calls start in order, and numbers keep their digits", async (context) => {
  const socket = await open(context, ADMIN);
  const ids = Array.from({ length: 500 }, (_, at) => at + 1);
  ids.forEach((id) => socket.send(call(id, "order", "note", id)));
  for (const { id, value } of await Promise.all(ids.map(socket.next))) {
    assert.equal(value, id);
  }
  const numbers = "[9007199254740993,0.12345678901234567890123]";
  socket.send(JSON.stringify(call(1, "order", "echo", "?")).replace('"?"', numbers));
  assert.equal(await socket.text(), `{"op":"result","id":1,"value":${numbers}}`);
});

test("a frame that asks for a query never runs an action", async (context) => {
  const socket = await open(context, ADMIN);
  assert.match((await socket.ask({ ...call(1, "a", "echo", 1), query: true })).message, /declares no query "echo"/);
});

test("the handshake checks the origin, and the first frame the token", async (context) => {
  await open(context, ADMIN, { origin: "https://shop.example" });
  await assert.rejects(open(context, ADMIN, { origin: "https://other.example" }), /403/);
  await assert.rejects(open(context, ADMIN, { query: "?access_token=a.b.c" }), /400/);
  await assert.rejects(open(context, ADMIN, { protocolVersion: 8 }), /400/);
  for (const [frame, end] of [
    [{ op: "hello" }, "1008 UNAUTHENTICATED"],
    [{ op: "hello", token: "cb_wrong" }, "1008 UNAUTHENTICATED"],
    [{ op: "hello", token: "x".repeat(70_000) }, "1006 "],
    [call(1, "a", "echo"), "1008 INVALID_ARGUMENT"],
  ]) {
    const socket = await open(context);
    socket.send(frame);
    assert.equal(await socket.closed, end);
  }
});

test("a socket without a first frame is closed, and an idle one receives pings", async (context) => {
  const [silent, idle] = [await open(context), await open(context, ADMIN)];
  await once(idle.ws, "ping");
  assert.equal(await silent.closed, "1013 DEADLINE_EXCEEDED");
  assert.deepEqual(await idle.ask({ op: "ping" }), { op: "pong" });
  idle.ws.close(1000, "done");
  assert.equal(await idle.closed, "1000 done");
});

test("a bad request fails alone, and a frame that belongs to no request closes the socket", async (context) => {
  const socket = await open(context, ADMIN);
  assert.match((await socket.ask({ ...call(1, "a", "echo"), requestID: "r" })).message, /unknown field `requestID`/);
  assert.equal((await socket.ask(call(1, "a", "echo", "x".repeat(1_100_000)))).reason, "PAYLOAD_TOO_LARGE");
  assert.equal((await socket.ask(call(1, "\ud800", "echo"))).id, 1);
  assert.equal((await socket.ask(call(1, "a", "echo", 7))).value, 7);
  for (const frame of ["{", Buffer.from("{}"), { op: "call" }, call(1, "a", "echo"), "x".repeat(2_100_000)]) {
    const other = await open(context, ADMIN);
    await other.ask({ op: "subscribe", id: 1, channel: "news" });
    other.send(frame);
    assert.equal(await other.closed, frame.length > 2 ? "1009 PAYLOAD_TOO_LARGE" : "1008 INVALID_ARGUMENT");
  }
});

test("a socket has at most 1,024 requests, and cancelling one frees its place", async (context) => {
  const socket = await open(context, ADMIN);
  await Promise.all(Array.from({ length: 1_024 }, (_, id) => socket.ask({ op: "subscribe", id, channel: "many" })));
  const { reason, retry } = await socket.ask(call(2_000, "a", "echo", 7));
  assert.deepEqual([reason, retry], ["MAILBOX_FULL", "safe"]);
  socket.send({ op: "cancel", id: 5 });
  assert.equal((await socket.ask(call(5, "a", "echo", 7))).value, 7);
});

test("a client that does not read pauses its stream, and cancelling ends the action", async (context) => {
  const [slow, other] = [await open(context, ADMIN), await open(context, ADMIN)];
  await slow.ask({ ...call(1, "slow", "endless", 20_000, "stream"), timeoutMs: 300_000 });
  slow.ws.pause();
  // The stream has paused once it makes no progress during 50 round trips through the same host.
  for (let calm = 0, sent; calm < 50; calm = sent === gate.sent ? calm + 1 : 0) {
    sent = gate.sent;
    await other.ask(call(1, "a", "echo"));
  }
  assert.ok(gate.sent < 2_500, `the action sent ${gate.sent} messages`);
  slow.send({ op: "cancel", id: 1 });
  await once(gate, "ended");
});

test("a new rule ends only the subscription that it concerns, and revoking a key closes the socket", async (context) => {
  const socket = await open(context, (await node.callboard("keys create reader --role caller")).trim());
  await socket.ask({ op: "subscribe", id: 1, channel: "public" });
  await socket.ask({ op: "subscribe", id: 2, channel: "private" });
  await socket.ask(call(3, "private", "$log", {}, "stream"));
  for (const [lost, rule] of [[2, "subscriber #private"], [3, "caller Item/private"]]) {
    await node.callboard(`access deny key:reader ${rule}`);
    const { id, reason } = await socket.next();
    assert.deepEqual([id, reason], [lost, "PERMISSION_DENIED"]);
  }
  await node.post("channels/public", "still here");
  assert.equal((await socket.next()).value, "still here");
  await node.callboard("keys revoke reader");
  assert.equal(await socket.closed, "1008 UNAUTHENTICATED");
});

test("a stopping node finishes calls, closes sockets, and does not wait for a client that is gone", async (context) => {
  const [busy, watching, gone] = [await open(context, ADMIN), await open(context, ADMIN), await open(context, ADMIN)];
  await watching.ask(call(1, "", "inAisle", { aisle: "x" }, "stream"));
  gone.ws.pause();
  busy.send(call(1, "a", "hold"));
  await once(gate, "held");
  const begun = Date.now();
  const exited = node.stop();
  assert.equal(await watching.closed, "1001 SHUTTING_DOWN");
  gate.dispatchEvent(new Event("release"));
  assert.deepEqual([(await busy.next()).value, await busy.closed, await exited], ["released", "1001 SHUTTING_DOWN", [0, null]]);
  assert.ok(Date.now() - begun < 20_000);
});
