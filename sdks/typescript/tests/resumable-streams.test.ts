/** Tests what the cross-language tests of resumable streams cannot see: batching, abort signals, the client and the kit. */
import assert from "node:assert/strict";
import { once } from "node:events";
import type { TestContext } from "node:test";
import { test } from "node:test";

import type { StreamWriter } from "@callboard/sdk";
import { ActorError, Code, defineActor, defineStream, defineWorkflow, serve, silentLogger } from "@callboard/sdk";
import { TestKit, TestNode } from "@callboard/sdk/testing";

import { poet, replies } from "../samples/poet.js";
import { welcome } from "./support/fake-node.js";
import { startNode } from "./support/hosted.js";
import { all } from "./support/real-node.js";

const notes = defineStream({ type: "Notes" });
let leaked: StreamWriter | undefined;

const scribe = defineActor({
  type: "Scribe",
  actions: {
    async fill(ctx, sizes: number[]) {
      const out = await ctx.writeStream(notes, ctx.self.key);
      for (const [index, size] of sizes.entries()) {
        await out.write(String(index).padEnd(size, "."));
      }
    },
    async twice(ctx) {
      const first = await ctx.writeStream(notes, ctx.self.key, { end: false });
      const second = await ctx.writeStream(notes, ctx.self.key, { end: false });
      await first.write("a");
      await first.close();
      await second.write("b");
      leaked = second;
    },
    async refuse(ctx) {
      await (await ctx.writeStream(notes, ctx.self.key)).write("queued");
      throw new ActorError(Code.ABORTED, "REFUSED", "No.");
    },
  },
});

const silent = defineWorkflow({
  name: "Silent",
  run: (wf) =>
    wf.step("wait", async ({ writeStream }) => {
      const out = await writeStream(notes, wf.id);
      await out.write("first");
      await once(out.signal, "abort");
      return out.stopped;
    }),
});

async function start(t: TestContext): Promise<TestNode> {
  const node = await TestNode.start({ actors: [poet, scribe], workflows: [silent], streams: [replies, notes], logger: silentLogger });
  t.after(() => node.stop());
  return node;
}

test("the README's poet writes a stream, on a node and in the kit", async (t) => {
  const { client } = await start(t);
  const states = all(client.followStream(replies, "r1"));
  await client.ref(poet, "p").write("r1");
  const last = (await states).at(-1);
  assert.deepEqual([last?.text, last?.status, last?.done], ["Roses are red", "ended", true]);

  const kit = TestKit.of(poet, "p");
  await kit.write("r1");
  assert.deepEqual(kit.streamValues(replies, "r1"), ["Roses", " are", " red"]);
});

test("values beyond the size of the queue arrive in order, and a reader can continue at any position", async (t) => {
  const { client } = await start(t);
  const sizes = Array.from({ length: 40 }, (_, index) => (index % 2 === 0 ? 128 * 1_024 - 2 : 10));
  await client.ref(scribe, "big").fill(sizes);
  const states = await all(client.followStream(notes, "big"));
  const values = states.at(-1)?.values ?? [];
  assert.deepEqual(values.map((value) => parseInt(String(value))), [...sizes.keys()]);
  const [first] = states;
  assert.deepEqual([first?.status, first?.done], ["open", false]);
  const rest = await client.readStream(notes, "big", { after: first?.position ?? 0 });
  assert.deepEqual([...(first?.values ?? []), ...rest.values], values);
  await assert.rejects(client.ref(scribe, "huge").fill([128 * 1_024]), { reason: "PAYLOAD_TOO_LARGE" });
});

test("a turn's end closes its writers, and a failure drops their queued values", async (t) => {
  const { client } = await start(t);
  await client.ref(scribe, "s").twice();
  await assert.rejects(async () => leaked?.write("late"));
  await assert.rejects(client.ref(scribe, "s").refuse(), { reason: "REFUSED" });
  await client.stopStream(notes, "s");
  const { values, status } = await client.readStream(notes, "s");
  assert.deepEqual([values, status], [["a", "b"], "stopped"]);
});

test("a stop aborts the signal of a step that writes nothing more", async (t) => {
  const { client } = await start(t);
  const run = client.workflow(silent, "quiet");
  await run.start();
  for await (const { text } of client.followStream(notes, "quiet")) {
    if (text === "first") {
      await client.stopStream(notes, "quiet");
    }
  }
  assert.equal(await run.result({ timeout: "1m" }), true);
});

test("an old node gets tools, but no stream type and no call history", async () => {
  const tool = { description: "Does nothing." };
  const onlyTools = defineActor({ type: "Idle", perAction: { rest: { tool } }, actions: { rest() {} } });
  const connectOld = async (types: Parameters<typeof serve>[0]) => {
    const node = await startNode();
    const serving = serve({ ...types, server: node.address, logger: silentLogger, handleSignals: false, drainTimeout: 0 });
    const session = await node.session();
    session.send({ case: "welcome", value: { ...welcome(1n), protocolMinor: 3 } });
    return { serving, session };
  };
  await assert.rejects((await connectOld({ streams: [notes] })).serving, { reason: "PROTOCOL_VERSION", message: /stream types.*\(Notes\)/ });
  await assert.rejects((await connectOld({ actors: [poet] })).serving, { reason: "PROTOCOL_VERSION", message: /call history \(Poet\)/ });
  const { serving, session } = await connectOld({ actors: [onlyTools] });
  const { registerId, types } = await session.next("register");
  assert.equal(types[0]?.actions[0]?.tool?.description, tool.description);
  session.send({ case: "registered", value: { registerId } });
  await (await serving).stop();
});
