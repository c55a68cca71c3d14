/**
 * Uses every entry point of the npm package. tests/scripts/packages.sh compiles this file as an ES module and as
 * CommonJS, then runs it. It uses the test kit by default, and runs as a host when given the argument "serve".
 */
import assert from "node:assert/strict";

import { ActorError, Code, defineActor, serve } from "@callboard/sdk";
import * as codegen from "@callboard/sdk/codegenv1";
import { PayloadSchema } from "@callboard/sdk/gen/callboard/type/v1/type_pb.js";
import { TestKit } from "@callboard/sdk/testing";

const counter = defineActor({
  type: "Counter",
  initial: () => ({ total: 0 }),
  actions: {
    add(ctx, { amount }: { amount: number }) {
      if (amount < 1) {
        throw new ActorError(Code.INVALID_ARGUMENT, "BAD_AMOUNT", "A counter only counts up.");
      }
      ctx.state.total += amount;
      return { total: ctx.state.total };
    },
  },
});

async function useTheKit(): Promise<void> {
  assert.equal(PayloadSchema.typeName, "callboard.type.v1.Payload");
  assert.ok(Object.keys(codegen).length > 1);
  const kit = TestKit.of(counter, "u1");
  assert.deepEqual(await kit.add({ amount: 2 }), { total: 2 });
  // @ts-expect-error This is a type error only if the SDK's types were found.
  await assert.rejects(kit.add({ amount: "0" }), { reason: "BAD_AMOUNT" });
  console.log("counted");
}

void (process.argv[2] === "serve" ? serve({ actors: [counter] }) : useTheKit());
