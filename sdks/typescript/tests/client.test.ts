import assert from "node:assert/strict";
import { after, test } from "node:test";

import { create } from "@bufbuild/protobuf";

import type { Client } from "@callboard/sdk";
import { ActorError, CallboardError, Code, connect, defineActor, jsonAction } from "@callboard/sdk";
import { runCall } from "#sdk/client/call";
import { Nodes } from "#sdk/client/nodes";
import type { AttemptResult } from "#sdk/client/transport";
import type { InvokeStreamRequest, InvokeStreamResponse } from "#sdk/gen/callboard/gateway/v1/gateway_pb";
import { InvokeMode, InvokeStreamResponseSchema } from "#sdk/gen/callboard/gateway/v1/gateway_pb";
import type { ServerOptions } from "#sdk/wire/channel-factory";
import { ChannelFactory } from "#sdk/wire/channel-factory";
import { startNode } from "./support/hosted.js";
import { startProxy } from "./support/proxy.js";
import { setVariables } from "./support/variables.js";

const echo = { type: "Echo", actions: { say: jsonAction<string, string>("say") } };
const clients: Client[] = [];

after(() => clients.forEach((client) => client.close()));

/** Starts a gateway that echoes each call's argument, and a client for it. */
async function start(seen: InvokeStreamRequest[] = []): Promise<Client> {
  const node = await startNode((batch) => {
    seen.push(batch);
    return answer(batch);
  });
  const client = connect({ server: node.address, metadata: { tenant: "t" }, timeout: "2m" });
  clients.push(client);
  return client;
}

function answer(batch: InvokeStreamRequest): InvokeStreamResponse {
  const replies = batch.calls.map(({ streamId, call }) => ({
    streamId,
    outcome: {
      case: "response" as const,
      value: {
        requestId: call?.requestId ?? "",
        revision: 3n,
        durable: true,
        ...(call?.mode === InvokeMode.ASYNC || call?.argument.case !== "payload"
          ? {}
          : { reply: { case: "payload" as const, value: call.argument.value } }),
      },
    },
  }));
  return create(InvokeStreamResponseSchema, { replies });
}

test("invoke returns the revision of its reply", async () => {
  const client = await start();
  const target = { system: "default", type: "Echo", key: "k" };
  const invoked = await client.invoke(target, echo.actions.say, "hello", { idempotencyKey: "id-1" });
  assert.deepEqual(invoked, { reply: "hello", requestId: "id-1", revision: 3n, durable: true });
});

test("an empty key of a call, and a missing key of an actor, are refused before anything is sent", async () => {
  const seen: InvokeStreamRequest[] = [];
  const client = await start(seen);
  const ref = client.ref(echo, "k");
  await assert.rejects(ref.say("hello", { idempotencyKey: "" }), { reason: "INVALID_ARGUMENT" });
  await assert.rejects(client.send(ref, echo.actions.say, "hello", { idempotencyKey: "" }), { reason: "INVALID_ARGUMENT" });
  const hall = defineActor({ type: "Hall", initial: () => ({}), actions: {} });
  const missing = undefined as unknown as string;
  await assert.rejects(client.getState(hall, missing), { reason: "INVALID_ACTOR_KEY" });
  await assert.rejects(client.actors.delete(hall, missing), { reason: "INVALID_ACTOR_KEY" });
  assert.deepEqual(seen, []);
});

test("an asynchronous call is accepted without a reply", async () => {
  const seen: InvokeStreamRequest[] = [];
  const client = await start(seen);
  const accepted = await client.send(client.ref(echo, "k"), echo.actions.say, "later");
  assert.equal(accepted.durable, true);
  assert.equal(seen[0]?.calls[0]?.call?.mode, InvokeMode.ASYNC);
  assert.equal(seen[0]?.calls[0]?.call?.requestId, accepted.requestId);
});

test("calls of one tick share a message, in order, with the client's metadata", async () => {
  const seen: InvokeStreamRequest[] = [];
  const client = await start(seen);
  const ref = client.ref(echo, "k");
  const texts = Array.from({ length: 100 }, (_, index) => `call ${index}`);
  assert.deepEqual(await Promise.all(texts.map((text) => ref.say(text))), texts);
  assert.equal(seen.length, 1);
  assert.equal(seen[0]?.calls[7]?.call?.metadata["tenant"], "t");
});

test("one signal aborts any number of calls without a listener leak warning", async () => {
  const warnings: Error[] = [];
  const listener = (warning: Error): void => void warnings.push(warning);
  process.on("warning", listener);
  const ref = (await start()).ref(echo, "k");
  const { signal } = new AbortController();
  await Promise.all(Array.from({ length: 20 }, () => ref.say("hello", { signal })));
  const stop = new AbortController();
  const calls = Array.from({ length: 20 }, () => ref.say("hello", { signal: stop.signal }));
  stop.abort();
  const ends = await Promise.allSettled(calls);
  process.off("warning", listener);
  assert.ok(ends.every((end) => end.status === "rejected" && (end.reason as CallboardError).reason === "CANCELLED"));
  assert.deepEqual(warnings, []);
});

test("a call too large for the stream fails without affecting others", async () => {
  const client = await start();
  const ref = client.ref(echo, "k");
  const small = ref.say("small");
  const large = { code: Code.INVALID_ARGUMENT, reason: "PAYLOAD_TOO_LARGE", retry: "never" };
  await assert.rejects(ref.say("x".repeat(5 << 20)), large);
  assert.equal(await small, "small");
  // No node is needed, because the call is rejected before it is sent.
  const unary = connect({ server: (await startProxy()).address, transport: "unary" });
  await assert.rejects(unary.ref(echo, "k").say("x".repeat(5 << 20)), large);
  await assert.rejects(unary.publish("news", "x".repeat(5 << 20)), large);
  unary.close();
});

test("a loopback connection bypasses the proxy", async (t) => {
  const node = await startNode(answer);
  const port = node.address.split(":")[1] ?? "";
  const proxy = await startProxy();
  setVariables(t, { http_proxy: `http://${proxy.address}` });
  for (const host of ["127.0.0.1", "localhost", "LocalHost", "0.0.0.0", "dns:127.0.0.1", "dns:///localhost", "ipv4:127.0.0.1"]) {
    const client = connect(`${host}:${port}`);
    clients.push(client);
    assert.equal(await client.ref(echo, "k").say(host, { timeout: "2m" }), host);
  }
  assert.equal(proxy.connections, 0);
});

test("a timed-out call fails with the node's own error", async (t) => {
  const value = new CallboardError(Code.UNAVAILABLE, "NO_HOST", "No host is connected; it was not run.", { retry: "safe" });
  let say: (end: AttemptResult<never>) => void = () => undefined;
  const attempt = (_leftMs: number, done: typeof say): (() => void) => {
    say = done;
    return () => undefined;
  };
  // Use a mock clock: a busy machine may take longer to connect than the client's grace period.
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  const call = runCall({ createdAtMs: Date.now(), requestId: "", attempt }, { timeoutMs: 100, retry: true, signal: undefined });
  t.mock.timers.tick(100);
  t.mock.timers.tick(100);
  say({ case: "error", value });
  t.mock.timers.reset();
  await assert.rejects(call, { reason: "NO_HOST" });
});

test("a closed client rejects new and pending calls", async () => {
  const node = await startNode();
  const client = connect(node.address);
  const waiting = assert.rejects(client.ref(echo, "k").say("x"), { reason: "CLIENT_CLOSED" });
  client.close();
  await waiting;
  await assert.rejects(client.ref(echo, "k").say("x"), { reason: "CLIENT_CLOSED" });
});

test("a client fails over only when its node is unavailable", () => {
  const opened: string[] = [];
  const pool = new Nodes(["a:1", "b:1", "c:1"], (address) => {
    opened.push(address);
    return address;
  });
  const failure = (reason: string): CallboardError => new CallboardError(Code.UNAVAILABLE, reason, "", { retry: "safe" });
  const first = pool.address;
  pool.failed(first, failure("NO_HOST"));
  pool.failed(first, new ActorError(Code.UNAVAILABLE, "SHUTTING_DOWN", "the actor's own word"));
  assert.equal(pool.connection(), first);
  pool.failed(first, failure("SHUTTING_DOWN"));
  pool.failed(first, failure("SHUTTING_DOWN"));
  const second = pool.address;
  assert.notEqual(second, first);
  pool.failed(second, failure("LEASE_LOST"));
  assert.equal(new Set([first, second, pool.address]).size, 3);
  pool.failed(pool.address, failure("CONNECTION_LOST"));
  assert.equal(pool.connection(), first);
  assert.deepEqual(opened, [first], "a connection is kept for calls that are under way on it");
});

const serverAddresses = (options: ServerOptions): readonly string[] => new ChannelFactory(options).addresses;

test("addresses come from a list, a comma-separated string or the environment", (t) => {
  assert.deepEqual(serverAddresses({ server: ["a:1", " http://b:2/ ", "a:1"] }), ["a:1", "b:2"]);
  assert.deepEqual(serverAddresses({ server: "a:1,, b:2" }), ["a:1", "b:2"]);
  setVariables(t, { CALLBOARD_SERVER: "c:3,d:4" });
  assert.deepEqual(serverAddresses({}), ["c:3", "d:4"]);
  process.env["CALLBOARD_SERVER"] = "";
  assert.deepEqual(serverAddresses({}), ["127.0.0.1:7070"]);
});
