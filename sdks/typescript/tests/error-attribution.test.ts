/** Tests that an invalid argument is attributed to its sender: the caller, or the action that calls another actor. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { z } from "zod";

import type { Schema } from "@callboard/sdk";
import { ActorError, Code, defineActor, jsonAction } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

import { realNode } from "./support/real-node.js";

const picky = defineActor({
  type: "Picky",
  schemas: { actions: { take: { argument: z.number() } } },
  actions: {
    take() {
      throw new ActorError(Code.INVALID_ARGUMENT, "TOO_LOW", "Bid more.");
    },
  },
});
const take = jsonAction<unknown, unknown>("take");

const careless = defineActor({
  type: "Careless",
  actions: {
    // With `typed`, the schema in the calling host rejects the argument. With `untyped`, the called host rejects it.
    typed: (ctx, argument: unknown) => ctx.ref(picky, "p").take(argument as number),
    untyped: (ctx, argument: unknown) => ctx.ref({ type: "Picky", actions: { take } }, "p").take(argument),
    longKey: (ctx) => ctx.ref(picky, "k".repeat(600)).take(1),
  },
});

test("an invalid call that an action does not catch is a crash of that action", async () => {
  const { server, client } = await realNode(picky, careless);
  const ref = client.ref(careless, "c");
  for (const action of ["typed", "untyped"] as const) {
    const crash = { code: Code.INTERNAL, reason: "ACTION_ERROR", crashed: true, message: /INVALID_ARGUMENT_PAYLOAD.*expected number/ };
    await assert.rejects(ref[action]("x"), crash);
    await assert.rejects(ref[action](1), { code: Code.INVALID_ARGUMENT, reason: "TOO_LOW", crashed: false });
  }
  await assert.rejects(ref.longKey(), { code: Code.INTERNAL, reason: "INVALID_ACTOR_KEY", crashed: true });
  const statusOf = async (path: string) => (await fetch(`http://${server}/v1/default/${path}`, { method: "POST", body: '"x"' })).status;
  assert.deepEqual([await statusOf("Picky/p/take"), await statusOf("Careless/c/untyped")], [400, 500]);
});

test("a caller's invalid argument is logged as a warning", async () => {
  const levels: string[] = [];
  const kit = TestKit.of(picky, "p", { logger: { log: (level) => void levels.push(level) } });
  await assert.rejects(kit.invoke(kit.self, take, "x"), { reason: "INVALID_ARGUMENT_PAYLOAD" });
  assert.deepEqual(levels, ["warn"]);
});

test("a schema that throws is a crash, whose text a node hides from end users", async () => {
  const lookUp = (): never => {
    throw new Error("secret");
  };
  const schemas: Schema[] = [z.any().refine(lookUp), { "~standard": { version: 1, validate: lookUp } }];
  for (const argument of schemas) {
    const kit = TestKit.of(defineActor({ type: "T", schemas: { actions: { take: { argument } } }, actions: { take() {} } }), "t");
    await assert.rejects(kit.invoke(kit.self, take, 1), { reason: "ACTION_ERROR", crashed: true, message: /schema.*secret/ });
  }
});
