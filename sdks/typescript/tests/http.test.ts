/** Tests HTTP hosts through a real proxy, and with requests that the proxy would never send. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createHmac } from "node:crypto";
import { once } from "node:events";
import type { RequestListener } from "node:http";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";

import { Int64ValueSchema } from "@bufbuild/protobuf/wkt";
import type { EndpointOptions } from "@callboard/sdk/http";
import { Actor, defineActor, ExactNumber, fetchHandler, requestListener, silentLogger, to } from "@callboard/sdk/http";

import { counter } from "../samples/counter.js";
import { debt, invoice } from "../samples/invoices.js";
import type { RealNode } from "./support/real-node.js";
import { advance, devNode, until } from "./support/real-node.js";

const SECRET = "a secret of sufficient length";
const DAY_MS = 86_400_000;
process.env["CALLBOARD_ENDPOINT_SECRET"] = SECRET;

const box = defineActor({
  type: "Box",
  initial: (): unknown => "empty",
  actions: {
    put(ctx, { value }: { value: unknown }) {
      ctx.state = value;
    },
    relay(ctx, amount: number) {
      ctx.tell(to(counter, "told").add(amount), { delay: "1h" });
      return ctx.ref(counter, "called").add(amount);
    },
    careless: (ctx) => ctx.ref(counter, "called").add(1).catch(() => 0),
    async wait(ctx) {
      await once(ctx.signal, "abort");
      ctx.signal.throwIfAborted();
    },
    crash() {
      throw new Error("cut \ud83d");
    },
  },
  reads: { get: (ctx) => ({ value: ctx.state, now: ctx.now().getTime() }) },
});
const options = { actors: [box, counter], logger: silentLogger };

/** Serves a fetch handler, as a serverless platform does. */
function viaFetch(settings: EndpointOptions): RequestListener {
  const handler = fetchHandler(settings);
  return async (request, response) => {
    const { method = "", headers } = request;
    const body = method === "GET" ? null : await buffer(request);
    const result = await handler(new Request("http://127.0.0.1/", { method, headers: headers as Record<string, string>, body }));
    response.writeHead(result.status).end(await result.text());
  };
}

const closers: (() => void)[] = [];
after(() => closers.forEach((close) => close()));

async function listen(listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, "127.0.0.1");
  closers.push(() => server.close().closeAllConnections());
  await once(server, "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Starts a node with a proxy, and waits until the endpoint's types are registered. */
async function proxiedNode(url: string, ...command: string[]): Promise<RealNode> {
  const node = await devNode("--proxy", url, ...command);
  await until(() => node.client.ref(counter, "probe").total().catch(() => undefined), (total) => total === 0);
  return node;
}

function signed(body: string, key = SECRET, timestamp = Math.floor(Date.now() / 1000)): RequestInit {
  const signature = createHmac("sha256", key).update(`id.${timestamp}.${body}`).digest("base64");
  const headers = { "webhook-id": "id", "webhook-timestamp": `${timestamp}`, "webhook-signature": `v1,other v1,${signature}` };
  return { method: "POST", body, headers };
}

function turn(action: string, fields: object = {}): string {
  const actor = { system: "default", type: "Box", key: "k" };
  return JSON.stringify({ actor, action, tags: {}, metadata: {}, epoch: 1, revision: 1, timeout_ms: 0, ...fields });
}

for (const [name, adapter] of [["requestListener", requestListener], ["fetchHandler", viaFetch]] as const) {
  test(`${name} keeps values exact, calls other actors and follows the test clock`, async () => {
    const node = await proxiedNode(await listen(adapter(options)));
    const ref = node.client.ref(box, '"state":{a/🙂');
    const value = { state: [2n ** 70n, new ExactNumber("0.12345678901234567890123")], argument: '\\"},"state":\\' };
    await ref.put({ value: null });
    assert.equal((await ref.get()).value, null);
    await ref.put({ value });
    await assert.rejects(ref.crash(), { reason: "ACTION_ERROR", message: /cut/ });
    assert.deepEqual((await ref.get()).value, value);
    assert.equal(await ref.relay(2), 2);
    await assert.rejects(ref.relay(-1), { reason: "NEGATIVE_AMOUNT" });
    assert.equal(await node.client.ref(counter, "told").total(), 0);
    await advance(node, DAY_MS);
    assert.equal(await node.client.ref(counter, "told").total(), 2);
    assert.ok(Date.now() + DAY_MS <= (await ref.get()).now);
  });

  test(`${name} refuses forged, stale, oversized and malformed requests`, async () => {
    const secret = `the previous secret, whsec_${btoa(SECRET)}`;
    const url = await listen(adapter({ ...options, secret, allowUnsigned: true, maxBodyBytes: 1_000 }));
    const get = turn("get");
    const cases: [RequestInit, number, RegExp][] = [
      [{}, 401, /not signed/],
      [signed(get, "another secret"), 401, /does not match/],
      [{ ...signed(get), body: turn("crash") }, 401, /does not match/],
      ...[1, 2 ** 40, Number.NaN].map((time): [RequestInit, number, RegExp] => [signed(get, SECRET, time), 401, /timestamp/]),
      [signed(get.padEnd(1_001)), 413, /maxBodyBytes of 1000/],
      [signed(get.slice(0, 30)), 400, /not a turn/],
      [signed("null"), 400, /not a turn/],
      [{ ...signed(get), method: "PUT" }, 405, /GET and POST/],
      [signed(get.replace("Box", "Other")), 200, /UNKNOWN_ACTION/],
      [signed(turn("wait", { timeout_ms: 1 })), 504, /timeout/],
      [signed(get.padEnd(1_000)), 200, /"empty"/],
    ];
    for (const [request, status, message] of cases) {
      const response = await fetch(url, request);
      assert.match(await response.text(), message);
      assert.equal(response.status, status);
    }
  });
}

test("a turn cannot commit after a nested call got no result", async () => {
  const broken = await listen((request) => request.socket.destroy());
  const response = await fetch(await listen(requestListener(options)), signed(turn("careless", { callback_url: broken })));
  assert.equal(response.status, 503);
  assert.match(await response.text(), /--callback-url/);
});

test("an aborted request cancels its turn", async () => {
  const request = new Request("http://127.0.0.1/", { ...signed(turn("wait")), signal: AbortSignal.abort() });
  assert.equal((await fetchHandler(options)(request)).status, 504);
});

test("an endpoint needs a valid secret unless it opts out", async (context) => {
  context.after(() => void (process.env["CALLBOARD_ENDPOINT_SECRET"] = SECRET));
  process.env["CALLBOARD_ENDPOINT_SECRET"] = '""\r';
  assert.throws(() => fetchHandler(options), /needs a secret/);
  assert.throws(() => requestListener({ ...options, secret: `${SECRET},` }), /at least 16 bytes/);
  assert.throws(() => fetchHandler({ ...options, secret: `whsec_${SECRET}` }), /not base64/);
  assert.equal((await fetchHandler({ ...options, allowUnsigned: true })(new Request("http://127.0.0.1/"))).status, 200);
  const fromPage = new Request("http://127.0.0.1/", { headers: { origin: "null" } });
  assert.equal((await fetchHandler({ ...options, allowUnsigned: true })(fromPage)).status, 403);
});

test("protobuf actors and streaming actions are refused at start-up", () => {
  class Typed extends Actor<object> {
    static readonly def = { type: "Typed", state: Int64ValueSchema, actions: {} };
    override initial(): object {
      return {};
    }
  }
  const feed = defineActor({
    type: "Feed",
    initial: () => 0,
    actions: {
      async *follow() {
        yield 1;
      },
    },
  });
  assert.throws(() => fetchHandler({ actors: [Typed] }), /"Typed" uses protobuf/);
  assert.throws(() => fetchHandler({ actors: [feed] }), /streaming action "follow"/);
});

test("the guide's endpoint runs under callboard dev", async () => {
  const program = fileURLToPath(new URL("../samples/endpoint.js", import.meta.url));
  const { client } = await proxiedNode("http://127.0.0.1:0", "--", process.execPath, program);
  assert.equal(await client.ref(counter, "u1").add(5), 5);
});

test("the guide's serverless function does not load gRPC", () => {
  const modulesOf = (sample: string): string => {
    const script = `import("${new URL(`../samples/${sample}.js`, import.meta.url).href}").then(() => console.log(Object.keys(require.cache)))`;
    return execFileSync(process.execPath, ["-e", script], { encoding: "utf8" });
  };
  assert.match(modulesOf("counter"), /grpc-js/);
  assert.doesNotMatch(modulesOf("serverless"), /grpc-js/);
});

test("an HTTP host has queries, projections and logs", async () => {
  const auditor = defineActor({
    type: "Auditor",
    actions: {
      async audit(ctx) {
        const { rows } = await ctx.query(invoice, "unpaid", { least: 5 });
        const { entries } = await ctx.readLog({ actor: ctx.ref(invoice, rows[0]?.key) });
        return entries.map(({ value }) => value);
      },
    },
  });
  const { client } = await proxiedNode(await listen(requestListener({ ...options, actors: [invoice, debt, auditor, counter] })));
  await client.ref(invoice, "i1").update({ customer: "ada", due: 7 });
  assert.deepEqual(await client.ref(auditor, "a").audit(), [{ due: 7 }]);
  assert.deepEqual((await until(() => client.getState(debt, "ada"), ({ exists }) => exists)).state, { total: 7 });
});
