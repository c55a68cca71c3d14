/**
 * A host in production: its health, reconnects, log, environment and bundling.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { test } from "node:test";

import { CallboardError, Code, defineActor } from "@callboard/sdk";

import { runCall } from "#sdk/client/call";
import { ChannelFactory } from "#sdk/wire/channel-factory";
import { Backoff } from "#sdk/wire/backoff";
import { reason, runOf } from "./support/frames.js";
import { startHost } from "./support/hosted.js";

const chat = defineActor({
  type: "Chat",
  initial: () => ({ text: "" }),
  actions: { grow: (ctx) => void (ctx.state.text = "x".repeat(2 ** 21)), answer: () => "x".repeat(2 ** 21) },
});

test("the health of a host follows its session", async () => {
  const { host, session, node } = await startHost({ actors: [chat] });
  assert.deepEqual(host.health(), { connected: true, nodes: [node.address], reason: undefined });
  session.end();
  await node.session();
  assert.deepEqual(host.health(), { connected: false, nodes: [], reason: `no session with ${node.address}: the node closed the session` });
  await host.stop();
  assert.equal(host.health().reason, "the host is shutting down");
});

test("only a node that rejects calls causes a long backoff", async (t) => {
  const delays: number[] = [];
  const draw = Backoff.prototype.next;
  t.mock.method(Math, "random", () => 1);
  t.mock.method(Backoff.prototype, "next", function (this: Backoff, maxMs?: number) {
    delays.push(draw.call(this, maxMs));
    return 0;
  });
  const { host, session, node } = await startHost({ actors: [chat] });
  for (let next = session; delays.length < 10; next = await node.session()) {
    next.end();
  }
  await host.stop();
  assert.ok(Math.max(...delays) < 500, String(delays));
  for (const code of [Code.UNAVAILABLE, Code.RESOURCE_EXHAUSTED]) {
    delays.splice(0);
    const error = new CallboardError(code, "ANY", "not now", { retry: "safe" });
    await runCall<string>(
      {
        createdAtMs: Date.now(),
        requestId: "",
        attempt(_timeoutMs, done) {
          setImmediate(() => done(delays.length < 10 ? { case: "error", value: error } : { case: "response", value: "" }));
          return () => undefined;
        },
      },
      { timeoutMs: 60_000, retry: true, signal: undefined },
    );
    assert.equal(Math.max(...delays) < 500, code === Code.UNAVAILABLE);
  }
});

test("a turn over a size limit is logged with a remedy", async () => {
  const lines: string[] = [];
  const { session } = await startHost({
    actors: [chat],
    logger: { log: (level, _message, { actor, action, reason, why }) => level === "error" && lines.push(`${actor} ${action} ${reason} ${why}`) },
  });
  session.send(runOf("Chat", "c", [[1n, "grow"], [2n, "answer"]]));
  assert.deepEqual([reason(await session.next("result")), reason(await session.next("result"))], ["STATE_TOO_LARGE", "PAYLOAD_TOO_LARGE"]);
  assert.match(lines.join("\n"), /^Chat\/c grow STATE_TOO_LARGE .*several actors.*\nChat\/c answer PAYLOAD_TOO_LARGE .*in parts.*$/);
  session.end();
});

test("an environment variable is stripped of quotes and padding", (t) => {
  const before = process.env;
  t.after(() => void (process.env = before));
  for (const form of ["#\r", '"#"\r\n', " '#' ", '" # "']) {
    const values = Object.entries({ SERVER: "localhost:1", TOKEN: "", CA: "", CERT: "", CERT_KEY: "" });
    process.env = Object.fromEntries(values.map(([name, value]) => [`CALLBOARD_${name}`, form.replace("#", value)]));
    assert.deepEqual(new ChannelFactory({}).addresses, ["localhost:1"]);
  }
});

test("grpc-js finds Node's modules in an ES module bundle", () => {
  const dist = new URL("../../dist/", import.meta.url);
  const read = (path: string): string => readFileSync(new URL(path, dist), "utf8");
  const files = readdirSync(dist, { recursive: true, encoding: "utf8" }).filter((path) => path.endsWith(".js") && !path.startsWith("cjs"));
  assert.deepEqual(files.filter((path) => read(path).includes('from "@grpc/grpc-js"')), ["wire/grpc.js"]);
  // Imitates a bundler's `require` shim, which works only if a global `require` exists when it is called.
  const bundle = `const require = (name) => globalThis.require(name);\n${read("wire/bundled-require.js")}\nconsole.log(require("os").EOL.length > 0);`;
  assert.equal(execFileSync(process.execPath, ["--input-type=module"], { input: bundle, encoding: "utf8" }), "true\n");
});
