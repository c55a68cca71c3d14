/** Tests of client routing. The conformance suite covers its behaviour when nodes fail. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createConnection } from "node:net";
import { test } from "node:test";
import { promisify } from "node:util";
import { Worker } from "node:worker_threads";

import type { MessageInitShape } from "@bufbuild/protobuf";
import { create } from "@bufbuild/protobuf";

import { ActorError, CallboardError, Code, connect, jsonAction } from "@callboard/sdk";
import { runCall } from "#sdk/client/call";
import { CallQueue } from "#sdk/client/call-queue";
import { RouteTable } from "#sdk/client/routing/table";
import { xxh3 } from "#sdk/client/routing/xxh3";
import { connectionLost } from "#sdk/client/status";
import type { AttemptResult } from "#sdk/client/transport";
import type { InvokeStreamRequest, InvokeStreamResponse } from "#sdk/gen/callboard/gateway/v1/gateway_pb";
import {
  InvokeRequestSchema,
  InvokeStreamResponseSchema,
  NodeIdentitySchema,
  RoutesSchema,
} from "#sdk/gen/callboard/gateway/v1/gateway_pb";
import { ActorIdSchema } from "#sdk/gen/callboard/type/v1/type_pb";
import type { FakeNode } from "./support/fake-node.js";
import { startNode } from "./support/hosted.js";

type RoutesInit = MessageInitShape<typeof RoutesSchema>;

const node = (nodeId: bigint, address = `node${nodeId}:7070`) => ({ nodeId, address });
const carts = (...owners: bigint[]) => [{ system: "default", type: "Cart", owners }];

function updated(table: RouteTable, routes: RoutesInit, clusterId = "c"): RouteTable {
  table.update(create(RoutesSchema, routes), create(NodeIdentitySchema, { clusterId, nodeId: 1n }));
  return table;
}

function ownerOf(table: RouteTable, key = "k", system = ""): bigint | undefined {
  return table.ownerOf(create(ActorIdSchema, { system, type: "Cart", key }))?.nodeId;
}

/** Replies to each call with the node's id. */
function answer({ calls }: InvokeStreamRequest, nodeId: bigint, routes: RoutesInit = {}): InvokeStreamResponse {
  const reply = { case: "payload", value: { contentType: "application/json", data: Buffer.from(String(nodeId)) } } as const;
  const replies = calls.map(({ streamId }) => ({ streamId, outcome: { case: "response" as const, value: { reply } } }));
  return create(InvokeStreamResponseSchema, { replies, routes, identity: { clusterId: "c", nodeId } });
}

// The expected hashes and shards in this file come from the reference implementation of xxHash.
test("the hash is XXH3-64 for every key length", () => {
  const text = String.fromCharCode(...Array.from({ length: 512 }, (_, at) => 33 + ((at * at + 7 * at) % 89)));
  const vectors = [
    [0, 0x2d06800538d394c2n], [1, 0x5fbb498e55810a1an], [3, 0x8f9bcadf97f92e15n], [4, 0x333cd1daa9424b9dn],
    [8, 0x474fb5c61164fa23n], [9, 0x9dc98fce5b05d029n], [16, 0xb33c60c3ebecac2cn], [17, 0xd5aadcc75ba903e1n],
    [128, 0x3c09f5ea217fbe27n], [129, 0x3cc46156a4cf0c52n], [240, 0xacfc8fc2609b03ecn], [241, 0xcc76a2fc819a02edn],
    [256, 0x1f7c5c15e4f09c67n], [512, 0xe396a80516f34dean],
  ] as const;
  vectors.forEach(([length, hash]) => assert.equal(xxh3(text.slice(0, length)), hash, `${length} bytes`));
  const hashes = Array.from({ length: 513 }, (_, length) => xxh3(text.slice(0, length)) ?? 0n);
  assert.equal(hashes.reduce((sum, hash) => sum + hash), 0x103f61842ba86721487n);
  assert.equal(xxh3("é"), 0xf7940a006cf10cb3n);
  assert.equal(xxh3("Zoë 東京 🎭"), 0x959f526042f1cef8n);
});

test("an actor's owner follows from its system, type and key", () => {
  const ids = Array.from({ length: 101 }, (_, shard) => BigInt(shard + 2));
  const table = updated(new RouteTable(), { nodes: ids.map((id) => node(id)), types: carts(...ids) });
  const keys = ["k", "Cart", "", "Zoë 東京 🎭", "x".repeat(512), "x".repeat(512), "é".repeat(257)];
  assert.deepEqual(keys.map((key) => ownerOf(table, key)), [27n, 39n, 39n, 67n, 66n, 66n, undefined]);
  assert.equal(ownerOf(table, "k", "default"), 27n);
  assert.equal(ownerOf(table, "k", "other"), undefined);
});

test("only another node with an address of its own is called directly", () => {
  const nodes = [node(1n), node(2n), node(3n, ""), node(4n, "shared:1"), node(5n, "shared:1")];
  const isDirect = (id: bigint): boolean => ownerOf(updated(new RouteTable(), { nodes, types: carts(id) })) !== undefined;
  assert.deepEqual([0n, 1n, 2n, 3n, 4n, 5n, 6n].filter(isDirect), [2n]);
});

test("an update replaces the nodes, and changes only the types that it names", () => {
  const nodes = [node(2n)];
  const owner = { clusterId: "c", ...node(2n) };
  const table = updated(new RouteTable(), { nodes, types: carts(2n) });
  assert.ok(table.lists(owner));
  assert.ok(!updated(table, { nodes }, "other").lists(owner));
  assert.ok(!updated(table, { nodes: [node(2n, "moved:1")] }).lists(owner));
  assert.equal(ownerOf(updated(table, {})), undefined);
  assert.equal(ownerOf(updated(table, { nodes })), 2n);
  assert.equal(ownerOf(updated(table, { nodes, types: carts() })), undefined);
});

test("calls wait until a retired stream has drained, and then follow its retries", () => {
  const queue = new CallQueue({ now: () => 0, later: () => () => undefined });
  let isRetired = false;
  let sent = "";
  const releases: (() => void)[] = [];
  const old = { isDirect: true, takesCalls: () => !isRetired, attempt: () => () => undefined };
  const add = (id: string) =>
    queue.add(id, (_after, pin) => {
      sent += id;
      const target = isRetired ? { ...old, takesCalls: () => true } : old;
      releases.push(pin.attempt(target, create(InvokeRequestSchema), () => undefined));
    });
  const [a, b] = [add("a"), add("b")];
  isRetired = true;
  add("c");
  releases[1]?.();
  queue.refused(b, 0);
  assert.equal(sent, "ab");
  releases[0]?.();
  queue.answered(a);
  assert.equal(sent, "abbc");
});

test("the option or CALLBOARD_ROUTING turns routing off", async (t) => {
  let asked = false;
  const primary = await startNode((batch) => {
    asked = batch.wantRoutes;
    return answer(batch, 1n);
  });
  t.after(() => delete process.env["CALLBOARD_ROUTING"]);
  const asksForRoutes = async (variable: string, options = {}): Promise<boolean> => {
    process.env["CALLBOARD_ROUTING"] = variable;
    const client = connect({ server: primary.address, timeout: "2m", ...options });
    const cart = client.ref({ type: "Cart", actions: { node: jsonAction<number, number>("node") } }, "k");
    await cart.node(0).finally(() => client.close());
    return asked;
  };
  for (const [expected, texts] of [[true, ["", "on", "True", "1", "yes"]], [false, [" OFF ", "false", "0", "no"]]] as const) {
    for (const text of texts) {
      assert.equal(await asksForRoutes(text), expected, text);
    }
  }
  assert.equal(await asksForRoutes("off", { routing: true }), true);
  assert.equal(await asksForRoutes("on", { routing: false }), false);
  await assert.rejects(asksForRoutes("maybe"), /CALLBOARD_ROUTING must be .* not "maybe"/);
});

for (const closes of [true, false]) {
  test(`a process with a direct stream exits after ${closes ? "close" : "its primary stream has ended"}`, async () => {
    const owner: FakeNode = await startNode((batch) => {
      if (!closes && batch.calls.length > 0) {
        primary.sendAway();
      }
      return answer(batch, 2n);
    });
    const primary = await startNode((batch) => answer(batch, 1n, { nodes: [node(2n, owner.address)], types: carts(2n) }));
    const program = `
      import { connect, jsonAction } from "${import.meta.resolve("@callboard/sdk")}";
      const client = connect("${primary.address}");
      const cart = client.ref({ type: "Cart", actions: { node: jsonAction("node") } }, "k");
      while ((await cart.node(0)) !== 2);
      ${closes ? "client.close();" : ""}`;
    await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program], { timeout: 120_000 });
  });
}

for (const scheme of ["http", "https"]) {
  test(`a process exits after close if an ${scheme} address never responds`, async () => {
    // The server's sockets keep the process alive until the client has closed them all.
    const program = `
      import { createServer } from "node:net";
      import { connect, jsonAction } from "${import.meta.resolve("@callboard/sdk")}";
      const silent = createServer().listen(0, "127.0.0.1", () => {
        const client = connect("${scheme}://127.0.0.1:" + silent.unref().address().port);
        silent.on("connection", (socket) => socket.on("data", () => client.close()));
        client.ref({ type: "Cart", actions: { node: jsonAction("node") } }, "k").node(0).catch((error) => console.log(error.reason));
      });`;
    const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program], { timeout: 120_000 });
    assert.equal(stdout, "CLIENT_CLOSED\n");
  });
}

test("a process exits after close if packets to an owner are dropped", async (t) => {
  // The kernel drops connection requests while the queue of a listener is full. This listener's thread never accepts any.
  const listener = `
    const server = require("node:net").createServer().listen({ host: "127.0.0.1", port: 0, backlog: 1 }, () => {
      require("node:worker_threads").parentPort.postMessage(server.address().port);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    });`;
  const worker = new Worker(listener, { eval: true });
  const [port] = (await once(worker, "message")) as [number];
  const queued = [0, 1].map(() => createConnection(port, "127.0.0.1"));
  t.after(() => queued.forEach((socket) => socket.destroy()));
  t.after(() => worker.terminate());
  await Promise.all(queued.map((socket) => once(socket, "connect")));
  const primary = await startNode((batch) => answer(batch, 1n, { nodes: [node(2n, `127.0.0.1:${port}`)], types: carts(2n) }));
  const program = `
    import { connect, jsonAction } from "${import.meta.resolve("@callboard/sdk")}";
    const client = connect("${primary.address}");
    const cart = client.ref({ type: "Cart", actions: { node: jsonAction("node") } }, "k");
    for (let calls = 0; calls < 20; calls++) await cart.node(0);
    client.close();`;
  // The kernel gives up after about two minutes.
  await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program], { timeout: 90_000 });
});

test("a refusal after a lost attempt does not claim that the call was not run", async () => {
  const failWith = (...errors: CallboardError[]): Promise<unknown> => {
    const attempt = (_timeoutMs: number, done: (end: AttemptResult) => void): (() => void) => {
      setImmediate(() => done({ case: "error", value: errors.shift() as CallboardError }));
      return () => undefined;
    };
    return runCall({ createdAtMs: Date.now(), requestId: "r", attempt }, { timeoutMs: 120_000, retry: true, signal: undefined });
  };
  const full = (retryAfterMs: number): CallboardError =>
    new CallboardError(Code.RESOURCE_EXHAUSTED, "MAILBOX_FULL", "the call was not run", { retry: "safe", retryAfterMs });
  const lost = connectionLost("node:1");
  await assert.rejects(failWith(full(0), full(1e6)), { retry: "safe", message: "the call was not run" });
  const message = /^the last attempt was refused. An earlier attempt may have run/;
  await assert.rejects(failWith(lost, full(0), full(1e6)), { reason: "MAILBOX_FULL", retry: "same-id", retryAfterMs: 1e6, message });
  const busy = new ActorError(Code.UNAVAILABLE, "BUSY", "Later.", { tryAgain: "1h" });
  await assert.rejects(failWith(lost, busy), { name: "ActorError", retry: "same-id", message: "Later." });
});
