/**
 * A state that was written with another schema is migrated from its bytes, or refused.
 */
import assert from "node:assert/strict";
import { test } from "node:test";

import type { DescMessage } from "@bufbuild/protobuf";
import { create, createFileRegistry, fromBinary, fromJson, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { z } from "zod";

import type { ActorSettings, AnyActor } from "@callboard/sdk";
import { Actor, codecs, defineActor, jsonAction } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

import { readState, storedPayload } from "#sdk/state";
import { EverythingSchema } from "../typetests/gen/acme/v1/matrix_pb.js";

/** A version of the message shop.State. Each field is "[repeated | oneof] TYPE NAME NUMBER". */
function message(fields: string, rest: object = {}): DescMessage {
  const field = fields.split(", ").map((text) => {
    const [number = "", name = "", type = "", label] = text.split(" ").reverse();
    return {
      name,
      number: Number(number),
      type: `TYPE_${type.toUpperCase()}`,
      label: label === "repeated" ? "LABEL_REPEATED" : "LABEL_OPTIONAL",
      ...(label === "oneof" && { oneofIndex: 0 }),
      ...(type === "message" && { typeName: ".shop.State" }),
    };
  });
  const file = { name: "shop.proto", package: "shop", syntax: "proto3", messageType: [{ name: "State", field, ...rest }] };
  return createFileRegistry(fromJson(FileDescriptorProtoSchema, file), () => undefined).getMessage("shop.State") as DescMessage;
}

const bytesOf = (schema: DescMessage, value: object): Uint8Array => toBinary(schema, create(schema, value as never));

class Item extends Actor<object> {
  initial = () => ({});
  look(): void {}
}

function item(state: DescMessage, settings: ActorSettings): AnyActor {
  return { def: { type: "Item", state, actions: { look: jsonAction("look") } }, settings, create: () => new Item() };
}

/** Runs an action on a stored state, and returns the state as it was decoded. */
async function run(actor: AnyActor, state: unknown, action = "look"): Promise<any> {
  const kit = TestKit.of(actor, "a", { stored: { state } });
  await kit.invoke(kit.self, jsonAction(action), undefined);
  return kit.state;
}

const TEXT = message("string price 1, string title 2");
const NUMBER = message("int64 price 1, string title 2");
const CHAIR = bytesOf(TEXT, { price: "12", title: "Chair" });

test("a message that would be misread is refused", async () => {
  const cases: [Uint8Array, DescMessage, string][] = [
    [CHAIR, NUMBER, "state.price is stored with another type"],
    [bytesOf(NUMBER, { price: 2n ** 40n }), message("int32 price 1"), "state.price has a stored value"],
    [bytesOf(NUMBER, { price: 2n }), message("bool price 1"), "state.price has a stored value"],
    [bytesOf(message("bytes price 1"), { price: Uint8Array.of(255) }), TEXT, "state.price has a stored value"],
    [bytesOf(message("repeated string price 1"), { price: ["a", "b"] }), TEXT, "stored as a list"],
    [bytesOf(message("repeated int64 price 1"), { price: [1n, 2n ** 40n] }), message("repeated int32 price 1"), "has a stored value"],
    [CHAIR, message("oneof string price 1, oneof string title 2", { oneofDecl: [{ name: "o" }] }), "which share a oneof"],
    [CHAIR, message("string price 3, string title 2"), "may be price now"],
    [
      bytesOf(message("string price 1, message part 2"), { part: { price: "12" } }),
      message("int64 price 1, message part 2"),
      "state.part.price is stored with another type",
    ],
  ];
  for (const [stored, schema, said] of cases) {
    const refusal = { reason: "STATE_UNREADABLE", message: new RegExp(`${said}.*migrateBytes`) };
    await assert.rejects(run(item(schema, { stateVersion: 1, migrate: (old) => old }), stored), refusal);
    await assert.rejects(run(item(schema, { stateVersion: 1 }), stored), refusal);
    await assert.rejects(run(item(schema, {}), stored, "$check"), { reason: "STATE_UNREADABLE" });
  }
});

test("a compatible message goes to migrate", async () => {
  const settings = { stateVersion: 1, migrate: (old: { price: bigint }) => ({ ...old, price: Number(old.price) * 100 }) };
  for (const schema of [
    message("int64 price 1, string name 2, string note 3"),
    message("int32 price 1, repeated string title 2"),
    message("int64 price 1, string note 3", { reservedRange: [{ start: 2, end: 3 }] }),
  ]) {
    const state = await run(item(schema, settings), bytesOf(NUMBER, { price: -12n, title: "Chair" }), "$check");
    assert.equal(Number(state.price), -1200);
  }
  const scalars = { aDouble: 1.5, aFloat: 2, anInt32: -1, aUint32: 2 ** 32 - 1, aSint32: -(2 ** 31), aFixed64: 1n, aBool: true };
  const all = bytesOf(EverythingSchema, { ...scalars, many: [-1n, 2n], parts: { a: { count: 1 } }, colours: { 1: 1 }, anything: { a: [1] } });
  await run(item(EverythingSchema, { stateVersion: 1, migrate: (old) => old }), all, "$check");
});

test("migrateBytes gets the state as it was written", async () => {
  const migrateBytes = (bytes: Uint8Array) => {
    const { price, title } = fromBinary(TEXT, bytes) as unknown as { price: string; title: string };
    return { price: BigInt(price), title };
  };
  const both = item(NUMBER, { stateVersion: 1, migrateBytes, migrate: ({ name }) => ({ title: name }) });
  assert.deepEqual(await run(both, CHAIR, "$check"), create(NUMBER, { price: 12n, title: "Chair" } as never));
  assert.equal((await run(both, { name: "Vase" })).title, "Vase");
  await assert.rejects(run(item(NUMBER, { stateVersion: 1, migrateBytes: (bytes) => bytes }), CHAIR), /unconverted/);
});

test("a client with an older proto reads a state that has more fields", () => {
  const state = message("string price 1, string note 3");
  assert.equal((readState({ type: "Item", state }, storedPayload(CHAIR, 0, state)) as { price: string }).price, "12");
});

test("a check names a removed field whose number is not reserved", async () => {
  const actor = item(message("string price 1"), {});
  await run(actor, CHAIR);
  await assert.rejects(run(actor, CHAIR, "$check"), /field 2 of state/);
});

test("a check names a JSON field that was renamed without a migration", async () => {
  const state = z.object({ usage: z.object({ used: z.number().default(0) }) });
  const chat = { type: "Chat", initial: () => ({ usage: { used: 0 } }), actions: { look() {} } };
  const stored = { usage: { tokens: 500 } };
  for (const actor of [defineActor(chat), defineActor({ ...chat, codec: state }), defineActor({ ...chat, schemas: { state } })]) {
    await run(actor, stored);
    await assert.rejects(run(actor, stored, "$check"), { reason: "STATE_UNREADABLE", message: /does not read: tokens;/ });
  }
  await run(defineActor({ ...chat, stateVersion: 1, migrate: ({ usage }) => ({ usage: { used: usage.tokens } }) }), stored, "$check");
  // Without a schema this may be an optional field.
  await run(defineActor(chat), { usage: { used: 1, tokens: 500 } }, "$check");
});

test("a subclass of Map or Set is refused, because it would come back without its behaviour", () => {
  assert.throws(() => codecs.map().encode(new (class Recent extends Map<string, unknown> {})()), /Recent would be decoded as a plain Map/);
  assert.throws(() => codecs.set().encode(new (class Few extends Set<string> {})()), /Few would be decoded as a plain Set/);
});
