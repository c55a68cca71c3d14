/**
 * Named timers and internal actions: in the test kit, on a real node, and on a node that is too old for them.
 */
import assert from "node:assert/strict";
import { test } from "node:test";

import { create, createFileRegistry, setExtension } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema, MethodOptionsSchema, file_google_protobuf_empty } from "@bufbuild/protobuf/wkt";

import type { Ctx, TellOptions } from "@callboard/sdk";
import { ActorError, Code, defineActor, jsonAction, to } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

import { definitionOf } from "#sdk/binding";
import { action, ActionOptionsSchema } from "#sdk/gen/callboard/options/v1/options_pb";
import { lot } from "../samples/lot.js";
import { reason, runOf } from "./support/frames.js";
import { welcome } from "./support/fake-node.js";
import { serveQuietly, startHost, startNode } from "./support/hosted.js";
import { realNode, until } from "./support/real-node.js";

/** Sets a timer with a delay in milliseconds, or cancels it without one. */
type Change = readonly [name: string, delay?: number, note?: string];

const known = { type: "Alarm", actions: { ring: jsonAction<string, void>("ring") } };

function change(ctx: Ctx<unknown>, changes: readonly Change[]): void {
  for (const [name, delay, note = ""] of changes) {
    if (delay === undefined) {
      ctx.cancelTimer(name);
    } else {
      ctx.setTimer(name, to(known, ctx.self.key).ring(note), { delay });
    }
  }
}

const alarm = defineActor({
  type: "Alarm",
  initial: () => ({ rung: [] as string[] }),
  perAction: { ring: { internal: true, retry: { attempts: 2 } } },
  actions: {
    change,
    changeAndFail(ctx, changes: readonly Change[]) {
      change(ctx, changes);
      throw new ActorError(Code.ABORTED, "NO", "No.");
    },
    ring(ctx, note: string) {
      assert.notEqual(note, "crash");
      ctx.state.rung.push(`${ctx.timer}:${note}`);
      change(ctx, note === "again" ? [[ctx.timer ?? "", 10, "second"]] : []);
    },
    tell: (ctx) => ctx.tell(to(known, ctx.self.key).ring("told")),
    remove: (ctx) => ctx.delete(),
  },
  reads: { timer: (ctx) => ctx.timer ?? "none" },
});

const names = (kit: Pick<TestKit<unknown, never>, "pendingTimers">): string[] => kit.pendingTimers.map(({ name }) => name);

test("the README's lot closes 30 seconds after the last bid", async () => {
  const kit = TestKit.of(lot, "1", { now: new Date(0) });
  await kit.bid(5);
  await kit.clock.advance("20s");
  await kit.bid(6);
  await kit.clock.advance("29s");
  assert.deepEqual(kit.pendingTimers, [{ name: "close", action: "close", argument: undefined, at: new Date(50_000) }]);
  assert.equal(kit.state.open, true);
  await kit.clock.advance("1s");
  assert.deepEqual([kit.state.open, kit.pendingTimers], [false, []]);
});

test("in the kit, timers are replaced, cancelled and discarded with their turn", async () => {
  const kit = TestKit.of(alarm, "a");
  await kit.change([["a", 50, "old"], ["b", 20], ["c", 30, "again"], ["unknown"]]);
  await assert.rejects(kit.changeAndFail([["d", 1], ["c"]]), { reason: "NO" });
  assert.deepEqual(names(kit), ["b", "c", "a"]);
  await kit.restart();
  await kit.change([["a", 100, "new"], ["b"]]);
  await kit.clock.advance("1h");
  assert.deepEqual(kit.state.rung, ["c:again", "c:second", "a:new"]);
  await kit.change([["a", 1]]);
  await kit.remove();
  await kit.clock.advance("1h");
  assert.deepEqual([kit.state.rung, names(kit)], [[], []]);
});

test("in the kit, a timer that is due does not run after an earlier call cancelled it", async () => {
  const kit = TestKit.of(alarm, "a");
  await kit.change([["a", 0]]);
  await Promise.all([kit.change([["a"]]), kit.deliver()]);
  assert.deepEqual([kit.state.rung, kit.deadLetters], [[], []]);
});

test("in the kit, a timer whose action crashes is retried and becomes a dead letter", async () => {
  const kit = TestKit.of(alarm, "a");
  await kit.change([["a", 1, "crash"]]);
  await kit.clock.advance(1);
  assert.deepEqual(names(kit), ["a"]);
  await kit.clock.advance("1m");
  assert.deepEqual([names(kit), kit.deadLetters.map(({ attempts }) => attempts)], [[], [2]]);
});

test("an invalid timer fails its turn and names the cause", async () => {
  const set = (ctx: Ctx<unknown>, name = "t", key = "k", called = "run", options: TellOptions = {}): void =>
    ctx.setTimer(name, to({ type: "T", actions: { it: jsonAction(called) } }, key).it(), options);
  const cases: [RegExp, (ctx: Ctx<unknown>) => void, object?][] = [
    [/1 to 128 bytes/, (ctx) => set(ctx, "")],
    [/1 to 128 bytes/, (ctx) => set(ctx, "é".repeat(65))],
    [/control characters/, (ctx) => ctx.cancelTimer("a\n")],
    [/its own actor, T\/k, not T\/other/, (ctx) => set(ctx, "t", "other")],
    [/no action "clsoe"/, (ctx) => set(ctx, "t", "k", "clsoe")],
    [/"peek" is read-only/, (ctx) => set(ctx, "t", "k", "peek")],
    [/cannot have both delay and at/, (ctx) => set(ctx, "t", "k", "run", { delay: 1, at: new Date() } as never)],
    [/only durable types/, set, { durability: "snapshot" }],
  ];
  for (const [message, run, settings] of cases) {
    const actor = defineActor({ type: "T", ...settings, actions: { run: (ctx) => run(ctx) }, reads: { peek: (ctx) => set(ctx as never) } });
    await assert.rejects(TestKit.of(actor, "k").run(), { message });
    await assert.rejects(TestKit.of(actor, "k").peek(), { reason: "READ_ONLY_ACTION" });
  }
});

test("the kit and a node agree on the limit of timers and on internal actions", async () => {
  const { client } = await realNode(alarm);
  const kit = TestKit.of(alarm, "a");
  for (const ref of [client.ref(alarm, "a"), kit.actions]) {
    await ref.change(Array.from({ length: 1_024 }, (_, number) => [String(number), 3_600_000]));
    await assert.rejects(ref.change([["more", 1]]), { reason: "QUOTA_EXCEEDED" });
    await assert.rejects(ref.ring("outside"), { reason: "PERMISSION_DENIED", message: /internal/ });
    assert.equal(await ref.timer(undefined, { metadata: { "callboard-timer": "forged" } }), "none");
    await ref.tell();
    await ref.change([["more", 3_600_000, "old"], ["0"]]);
    await ref.change([["more", 20, "new"]]);
  }
  await kit.clock.advance(20);
  const { state } = await until(() => client.getState(alarm, "a"), (found) => found.state?.rung.length === 2);
  assert.deepEqual([state?.rung.sort(), kit.state.rung.sort()], Array(2).fill(["more:new", "undefined:told"]));
  const { pending, morePending } = await client.actors.get(alarm, "a");
  const last = pending.at(-1);
  assert.deepEqual([pending.length, morePending, last?.action, last?.target?.key], [100, true, "ring", "a"]);
  assert.ok(last !== undefined && Number(last.timer) > 0 && Number(last.dueAt) > Date.now());
  assert.equal(await client.actors.cancel(alarm, "a", { requestId: last.requestId }), true);
  await kit.ring("called", { caller: { type: "Other", key: "1" } });
  assert.equal(kit.state.rung.at(-1), "undefined:called");
});

test("the method option of a proto makes its action internal", () => {
  const options = create(MethodOptionsSchema);
  setExtension(options, action, create(ActionOptionsSchema, { internal: true }));
  const types = { inputType: ".google.protobuf.Empty", outputType: ".google.protobuf.Empty" };
  const file = create(FileDescriptorProtoSchema, {
    name: "lot.proto",
    syntax: "proto3",
    dependency: ["google/protobuf/empty.proto"],
    service: [{ name: "Lot", method: [{ name: "Close", ...types, options }, { name: "Bid", ...types }] }],
  });
  const service = createFileRegistry(file, () => file_google_protobuf_empty).getService("Lot");
  assert.ok(service);
  const { actions } = definitionOf({ type: "Lot", service, actions: { close: jsonAction("Close"), bid: jsonAction("Bid") } });
  assert.deepEqual(actions.map(({ internal }) => internal), [true, false]);
});

test("a node of protocol 1.0 gets no timers and no internal actions", async () => {
  const { session } = await startHost({ actors: [defineActor({ type: "Alarm", actions: { change, ring() {} } })] });
  session.send(runOf("Alarm", "a", [[1n, "change", [["a", 1]]]]));
  const result = await session.next("result");
  assert.deepEqual([reason(result), result.workflow], ["PROTOCOL_VERSION", undefined]);

  const node = await startNode();
  const serving = serveQuietly({ actors: [alarm], server: node.address });
  (await node.session()).send({ case: "welcome", value: welcome(1n) });
  await assert.rejects(serving, { reason: "PROTOCOL_VERSION", message: /Alarm\.ring.*upgrade the node/ });
});
