/**
 * The JSON Schemas that a host registers.
 */
import assert from "node:assert/strict";
import { test } from "node:test";

import { z } from "zod";

import type { Schema } from "@callboard/sdk";
import { defineActor, ServiceClient } from "@callboard/sdk";

import { definitionOf } from "#sdk/binding";
import { ActorTypesService } from "#sdk/gen/callboard/control/v1/control_pb";
import { wallet } from "../samples/wallet.js";
import { realNode } from "./support/real-node.js";

const withReply = (reply: Schema, type = "T") =>
  defineActor({ type, schemas: { actions: { get: { reply } } }, actions: { get: () => undefined } });

const converting = (input: () => unknown): Schema => {
  const standard = { version: 1, validate: (value: unknown) => ({ value }), jsonSchema: { input } } as const;
  return { "~standard": standard };
};

test("schemas describe the JSON on the wire", () => {
  const { actions, stateJsonSchema } = definitionOf(wallet);
  const argument = JSON.parse(actions[0]?.inputJsonSchema ?? "");
  assert.deepEqual([argument.required, argument.properties.note.type, argument.additionalProperties], [["cents"], "string", undefined]);
  assert.deepEqual([JSON.parse(stateJsonSchema).required, actions[0]?.outputJsonSchema], [["cents"], stateJsonSchema]);
  const count = z.codec(z.string(), z.number(), { decode: Number, encode: String });
  const reply = definitionOf(withReply(z.object({ count, big: z.bigint() }))).actions[0]?.outputJsonSchema;
  assert.deepEqual(JSON.parse(reply ?? "").properties, { count: { type: "string" }, big: {} });
});

test("a reply requires its fields that have defaults", () => {
  const line = z.object({ count: z.int().default(1), note: z.string().optional().meta({ default: "" }) });
  const bill = z.object({ id: z.string(), cents: z.int().default(0), lines: z.array(line) });
  const reply = JSON.parse(definitionOf(withReply(bill)).actions[0]?.outputJsonSchema ?? "");
  assert.deepEqual([reply.required, reply.properties.lines.items.required], [["id", "lines", "cents"], ["count"]]);
});

test("a node gets the schemas, and one that cannot be derived or registered does not stop the host", async (t) => {
  const broken = [() => assert.fail(), () => "text", () => ({ title: "x".repeat(2 ** 21) }), () => ({ title: "\ud800" })];
  const { server } = await realNode(wallet, ...broken.map((input, number) => withReply(converting(input), `T${number}`)));
  const services = new ServiceClient({ server });
  t.after(() => services.close());
  const { types } = await services.stub(ActorTypesService).listActorTypes({});
  const described = types.filter(({ definition }) => definition?.actions[0]?.outputJsonSchema !== "");
  assert.deepEqual([types.length, described.map(({ definition }) => definition?.name)], [5, ["Wallet"]]);
});
