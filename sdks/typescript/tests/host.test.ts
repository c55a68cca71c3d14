import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";

import type { ServeOptions } from "@callboard/sdk";
import { ActorError, Code, defineActor, jsonAction, serve } from "@callboard/sdk";
import { welcome } from "./support/fake-node.js";
import type { TurnRequest } from "./support/frames.js";
import { reason, reply, runOf } from "./support/frames.js";
import { startProxy } from "./support/proxy.js";
import { hosts, serveQuietly, startHost, startNode } from "./support/hosted.js";

const events = new EventEmitter();

const other = { type: "Other", actions: { take: jsonAction<string, void>("take") } };

const subject = defineActor({
  type: "Subject",
  initial: () => ({ text: "" }),
  actions: {
    grow(ctx, size: number) {
      ctx.state.text += "x".repeat(size);
      return ctx.state.text.length;
    },
    large: (_ctx, size: number) => "y".repeat(size),
    complain(_ctx, size: number) {
      throw new ActorError(Code.ABORTED, "LONG_STORY", "z".repeat(size));
    },
    async pass(ctx, size: number) {
      await ctx.ref(other, "o").take("w".repeat(size));
    },
    async slow(ctx) {
      events.emit("begun");
      await once(events, "finish");
      return ctx.requestId;
    },
    async deaf(ctx) {
      events.emit("begun", ctx.signal);
      await new Promise(() => undefined);
    },
  },
});

const start = (options: Partial<ServeOptions> = {}) => startHost({ actors: [subject], ...options });
const run = (key: string, turns: readonly TurnRequest[]) => runOf("Subject", key, turns);

test("duplicate actor types are rejected before connecting", async () => {
  const options = { server: (await startProxy()).address, handleSignals: false };
  await assert.rejects(serve({ ...options, actors: [subject, subject] }), TypeError);
  await assert.rejects(serve({ ...options, actors: [] }), /^TypeError: A host needs at least one actor type/);
});

test("the host warns that an action named setup runs automatically, but not for init", async () => {
  const lines: string[] = [];
  const logger = { log: (level: string, message: string) => void lines.push(`${level}: ${message}`) };
  const setup = defineActor({ type: "Hall", actions: { setup() {} } });
  const init = defineActor({ type: "House", init() {}, actions: {} });
  await startHost({ actors: [setup, init], logger });
  assert.equal(lines.filter((line) => /^warn: the action "\w+" runs automatically/.test(line)).length, 1, lines.join("\n"));
});

test("a reply or state over the node's limits is an error, and the state stays as it was", async () => {
  const { session } = await start();
  session.send(
    run("k", [
      [1n, "grow", 10],
      [2n, "large", 2 << 20],
      [3n, "grow", 2 << 20],
      [4n, "grow", 1],
    ]),
  );
  assert.equal(reply(await session.next("result")), 10);
  assert.equal(reason(await session.next("result")), "PAYLOAD_TOO_LARGE");
  assert.equal(reason(await session.next("result")), "STATE_TOO_LARGE");
  assert.equal(reply(await session.next("result")), 11);
});

test("oversized errors and calls fail their turn, not the session", async () => {
  const { session } = await start();
  session.send(
    run("k", [
      [1n, "complain", 5 << 20],
      [2n, "pass", 2 << 20],
      [3n, "grow", 1],
    ]),
  );
  assert.equal(reason(await session.next("result")), "PAYLOAD_TOO_LARGE");
  assert.equal(reason(await session.next("result")), "PAYLOAD_TOO_LARGE");
  assert.equal(reply(await session.next("result")), 1);
});

test("a turn that ignores its time limit counts as not run, and the actor's next turn runs", async () => {
  const { session } = await start();
  session.send(
    run("k", [
      [1n, "deaf", undefined, 50],
      [2n, "grow", 1],
    ]),
  );
  assert.equal((await session.next("result")).outcome.case, "cancelled");
  assert.equal(reply(await session.next("result")), 1);
});

test("results of one tick share a message", async (t) => {
  const { session } = await start();
  // Freeze the clock, so that the result does not depend on machine load.
  const now = Date.now();
  t.mock.method(Date, "now", () => now);
  const before = session.messages;
  session.send(...Array.from({ length: 200 }, (_, index) => run(`k${index}`, [[BigInt(index + 1), "grow", index]])));
  for (let index = 0; index < 200; index += 1) {
    await session.next("result");
  }
  assert.equal(session.messages - before, 1);
});

test("a stopping host finishes its running turns first", async () => {
  const { host, session } = await start({ drainTimeout: "10m" });
  session.send(run("k", [[1n, "slow"]]));
  await once(events, "begun");
  const stopped = host.stop({ permanent: true });
  assert.equal((await session.next("drain")).permanent, true);
  session.send({ case: "drained", value: {} });
  session.send({ case: "ping", value: { nonce: 1n } });
  await session.next("pong");
  events.emit("finish");
  assert.equal(reply(await session.next("result")), "request-1");
  session.end();
  await stopped;
  assert.equal(host.connected, false);
});

test("turns still running after the drain timeout are left to the server", async () => {
  const { host, session } = await start({ drainTimeout: 50 });
  session.send(run("k", [[1n, "deaf"]]));
  const [signal] = (await once(events, "begun")) as [AbortSignal];
  // Not awaited: on a busy machine, the timeout may expire before the host has sent its Drain frame.
  void session.next("drain").then(() => session.send({ case: "drained", value: {} }));
  await host.stop();
  assert.equal(signal.aborted, true);
});

test("a host reconnects after losing its session", async () => {
  const { session, node } = await start();
  session.end();
  const next = await node.session();
  await next.accept();
  next.send(run("k", [[1n, "grow", 3]]));
  assert.equal(reply(await next.next("result")), 3);
});

test("a host splits its credits among all nodes, and losing one does not affect the others", async () => {
  const one = await startNode();
  const two = await startNode();
  const serving = serveQuietly({ actors: [subject], server: one.address, maxConcurrentTurns: 90 });
  const first = await one.session();
  assert.equal(await first.accept(1n, one, two), 90);
  const host = await serving;
  hosts.push(host);
  const second = await two.session();
  assert.equal(await second.accept(2n, one, two), 45);
  assert.equal((await first.next("credit")).turns, 45);
  second.send(run("k", [[1n, "grow", 3]]));
  assert.equal(reply(await second.next("result")), 3);
  two.stop();
  assert.equal((await first.next("credit")).turns, 90);
  first.send(run("k", [[1n, "grow", 4]]));
  assert.equal(reply(await first.next("result")), 4);
  assert.equal(host.connected, true);
  // Otherwise the host would keep reconnecting to the lost node's port, which a later test may reuse.
  one.stop();
  await host.stop();
});

test("a sidecar host accepts only one address", async () => {
  const options = { actors: [subject], handleSignals: false, mode: "sidecar" } as const;
  const [one, two] = [await startProxy(), await startProxy()];
  await assert.rejects(serve({ ...options, server: `${one.address},${two.address}` }), TypeError);
});

test("a host keeps running if only one node rejects its types", async () => {
  const one = await startNode();
  const two = await startNode();
  const serving = serveQuietly({ actors: [subject], server: one.address });
  const first = await one.session();
  await first.accept(1n, one, two);
  hosts.push(await serving);
  const second = await two.session();
  await second.next("hello");
  second.send({ case: "welcome", value: welcome(2n) });
  for (let attempt = 0; attempt < 2; attempt += 1) {
    const { registerId } = await second.next("register");
    const error = { code: Code.FAILED_PRECONDITION, reason: "INCOMPATIBLE_TYPE", message: "older" };
    second.send({ case: "registered", value: { registerId, error } });
  }
  first.send(run("k", [[1n, "grow", 4]]));
  assert.equal(reply(await first.next("result")), 4);
});
