/**
 * Standard Schema validators for the state, arguments and replies of JSON actors.
 */
import assert from "node:assert/strict";
import { test } from "node:test";

import { z } from "zod";

import type { Schema } from "@callboard/sdk";
import { defineActor, jsonAction, to } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

import { wallet } from "../samples/wallet.js";

/** Reduces a schema to the Standard Schema interface, with path segments as objects, as in Valibot. */
function standard<I, O>(schema: z.ZodType<O, I>): Schema<I, O> {
  const validate = (value: unknown) => {
    const { data, error } = schema.safeParse(value);
    return error ? { issues: error.issues.map(({ message, path }) => ({ message, path: path.map((key) => ({ key })) })) } : { value: data };
  };
  return { "~standard": { version: 1, validate } };
}

test("an invalid argument is refused with the field's name, by the caller and by the host", async () => {
  const kit = TestKit.of(wallet, "w");
  const refusal = { reason: "INVALID_ARGUMENT_PAYLOAD", message: /argument\.cents: .*expected number/ };
  await assert.rejects(kit.deposit({ cents: "5" } as never), refusal);
  const untyped = jsonAction<unknown, unknown>("deposit");
  await assert.rejects(kit.invoke(kit.self, untyped, { cents: "5" }), refusal);
  await assert.rejects(kit.invoke(kit.self, untyped, undefined), { reason: "INVALID_ARGUMENT_PAYLOAD" });
  assert.deepEqual(await kit.deposit({ cents: 5 }), { cents: 5 });
});

test("an argument is transformed once, also when the actor tells itself", async () => {
  const doubled = z.array(z.number().transform((number) => 2 * number));
  for (const argument of [doubled, standard(doubled)]) {
    const self = { type: "List", actions: { add: jsonAction<number[]>("add") } };
    const list = defineActor({
      type: "List",
      schemas: { actions: { add: { argument } } },
      initial: (): number[] => [],
      actions: { add: (ctx, more) => void ctx.state.push(...more), later: (ctx) => ctx.tell(to(self, "l").add([5])) },
    });
    const kit = TestKit.of(list, "l");
    await kit.add([1]);
    await kit.later();
    await kit.deliver();
    assert.deepEqual(kit.state, [2, 10]);
    await assert.rejects(kit.add([1, "2" as never]), /argument\[1\]: /);
  }
});

test("null counts as an omitted argument if the schema refuses null and accepts undefined", async () => {
  const cases: [z.ZodType, string][] = [
    [z.int().optional(), "undefined"],
    [z.int().default(20), "20"],
    [z.void(), "undefined"],
    [z.int().nullable().default(20), "null"],
  ];
  const actions = { show: (_ctx: unknown, value: unknown) => String(value) };
  const kitOf = (argument: Schema) => TestKit.of(defineActor({ type: "T", schemas: { actions: { show: { argument } } }, actions }), "t");
  for (const [schema, expected] of cases) {
    for (const kit of [kitOf(schema), kitOf(standard(schema))]) {
      assert.equal((await kit.invoke(kit.self, jsonAction<unknown, unknown>("show"), null)).reply, expected);
      assert.equal(await kit.show(null), expected);
    }
  }
  await assert.rejects(kitOf(z.int()).show(null), { reason: "INVALID_ARGUMENT_PAYLOAD", message: /received null/ });
  await assert.rejects(kitOf(z.int().optional()).show("5"), { reason: "INVALID_ARGUMENT_PAYLOAD" });
});

test("a state that its schema refuses or would change is not committed", async () => {
  const state = z.object({ total: z.number(), name: z.string().trim() });
  for (const schema of [state, standard(state)]) {
    const counter = defineActor({
      type: "Counter",
      schemas: { state: schema },
      initial: () => ({ total: 0, name: "" }),
      actions: { set: (ctx, fields: object) => void Object.assign(ctx.state, fields) },
    });
    const kit = TestKit.of(counter, "c");
    await assert.rejects(kit.set({ total: "05" }), /state\.total: /);
    await assert.rejects(kit.set({ extra: 1 }), /state\.extra would be changed/);
    await assert.rejects(kit.set({ name: " a" }), /state\.name would be changed/);
    assert.equal(kit.revision, 0n);
    const broken = TestKit.of(counter, "c", { stored: { state: { total: "05", name: "" } } });
    await assert.rejects(broken.set({}), { reason: "STATE_UNREADABLE", message: /state\.total: / });
    const newer = TestKit.of(counter, "c", { stored: { state: { total: 1, name: "", added: true } } });
    await newer.set({ total: 2 });
    await assert.rejects(newer.invoke(newer.self, jsonAction("$check"), undefined), /does not read: added;/);
  }
});

test("a reply has the fields of its schema, or fails its turn", async () => {
  const echo = defineActor({
    type: "Echo",
    schemas: { actions: { echo: { reply: standard(z.object({ name: z.string() })) } } },
    actions: { echo: (_ctx, value: unknown) => value as { name: string } },
  });
  const kit = TestKit.of(echo, "e");
  assert.deepEqual((await kit.invoke(kit.self, jsonAction<unknown, unknown>("echo"), { name: "a", secret: 1 })).reply, { name: "a" });
  await assert.rejects(kit.echo({ name: 1 }), { reason: "ACTION_ERROR", message: /reply\.name: / });
});

test("a one-way transformation of a reply fails with its cause and the remedy", async () => {
  const replying = (reply: Schema, value: unknown) =>
    TestKit.of(defineActor({ type: "T", schemas: { actions: { get: { reply } } }, actions: { get: () => value } }), "t").get();
  const born = z.object({ born: z.date().transform((date) => date.toISOString()) });
  const failure = { reason: "ACTION_ERROR", message: /one-way transformation.*in the action.*z\.codec.*reply\.born/ };
  await assert.rejects(replying(born, { born: new Date(0) }), failure);
  await assert.rejects(replying(standard(born), { born: new Date(0) }), failure);
  await assert.rejects(replying(z.object({ born: z.int().transform((year) => year + 1) }), { born: 1 }), failure);
  await assert.rejects(replying(born, { born: 1 }), ({ message }: Error) => /expected date/.test(message) && !/one-way/.test(message));
  assert.equal(await replying(z.string().trim(), " a "), "a");
});

test("a Zod codec converts in both directions", async () => {
  const date = z.codec(z.iso.datetime(), z.date(), { decode: (text) => new Date(text), encode: (at) => at.toISOString() });
  const alarm = defineActor({
    type: "Alarm",
    schemas: { state: z.object({ at: date }), actions: { set: { argument: date, reply: date } } },
    initial: () => ({ at: new Date(0) }),
    actions: { set: (ctx, at) => (ctx.state.at = at) },
  });
  const kit = TestKit.of(alarm, "a");
  assert.deepEqual([await kit.set(new Date(5)), kit.state.at], [new Date(5), new Date(5)]);
  assert.equal(alarm.settings?.schemas?.actions?.["set"]?.argument, date);
});

test("schemas that cannot work are refused", async () => {
  const actions = { add() {} };
  assert.throws(() => defineActor({ type: "T", schemas: { actions: { ad: {} } }, actions }), /schemas refers to the action "ad"/);
  assert.throws(() => defineActor({ type: "T", schemas: { state: z.any() }, codec: z.any(), actions }), /a schema and a codec/);
  const misplaced: [unknown, RegExp][] = [
    [{ add: { argument: z.number() } }, /schemas has a field "add"/],
    [{ actions: { add: { arguments: z.number() } } }, /schemas\.actions\.add has a field "arguments"/],
    [{ actions: { add: z.number() } }, /schemas\.actions\.add is a schema/],
    [{ actions: { add: { reply: { type: "number" } } } }, /schemas\.actions\.add\.reply is not a Standard Schema/],
    [{ state: { total: z.number() } }, /schemas\.state is not a Standard Schema/],
  ];
  for (const [schemas, message] of misplaced) {
    assert.throws(() => defineActor({ type: "T", schemas: schemas as {}, actions }), message);
  }
  const argument = z.any().refine(async () => true);
  const slow = defineActor({ type: "T", schemas: { actions: { add: { argument } } }, actions });
  await assert.rejects(TestKit.of(slow, "t").add(1), /asynchronous/);
});
