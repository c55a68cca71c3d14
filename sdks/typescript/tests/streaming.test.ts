import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { createFileRegistry, fromBinary, getOption } from "@bufbuild/protobuf";
import { FileDescriptorSetSchema } from "@bufbuild/protobuf/wkt";

import { ActorError, Code, defineActor } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";
import { definitionOf, descriptorSetOf } from "#sdk/binding";
import { actor_id } from "#sdk/gen/callboard/options/v1/options_pb";
import { queue } from "../samples/queue.js";
import type { TickerCtx } from "../typetests/gen/acme/v1/matrix_actor.js";
import { TickerActor, TickerClient, TickerDef } from "../typetests/gen/acme/v1/matrix_actor.js";
import type { Tick } from "../typetests/gen/acme/v1/matrix_pb.js";
import { all } from "./support/real-node.js";

const cleaned: string[] = [];

class Ticker extends TickerActor<{ ticks: number }> {
  override initial(): { ticks: number } {
    return { ticks: 0 };
  }

  override async *count(ctx: TickerCtx<{ ticks: number }>, { n }: Tick): AsyncIterable<{ n: number }> {
    try {
      while (ctx.state.ticks !== n) {
        yield { n: ++ctx.state.ticks };
      }
    } finally {
      cleaned.push(ctx.self.key);
    }
  }
}

test("a stream commits at its end, however slowly it is read", async () => {
  const kit = TestKit.of(queue, "q");
  const seen: unknown[] = [];
  const jobs = kit.drain(undefined, { idempotencyKey: "once", onReplyMetadata: (entries) => seen.push(entries) });
  assert.equal((await jobs.next()).value, "wash");
  assert.deepEqual([seen, kit.revision], [[{ count: "3" }], 0n]);
  await kit.clock.advance("1h");
  const rest: string[] = await all(jobs);
  assert.deepEqual([rest, kit.state.jobs, seen.length], [["dry", "fold"], [], 1]);
  await assert.rejects(all(kit.drain(undefined, { idempotencyKey: "once" })), { reason: "MESSAGES_NOT_KEPT" });
});

test("the real time that an action takes does not count on the clock of a test", async () => {
  const actor = defineActor({
    type: "Slow",
    actions: {
      async *count() {
        await setTimeout(20);
        yield* [1, 2];
      },
    },
  });
  const kit = TestKit.of(actor, "s");
  const numbers = kit.count();
  await numbers.next();
  await kit.clock.advance("1h");
  assert.deepEqual(await all(numbers), [2]);
});

test("leaving an endless stream cleans up, and the next call finds the state as it was", async () => {
  const ticker = new TickerClient(TestKit.of(Ticker, "endless")).ref("endless");
  for await (const { n } of ticker.count({ n: -1 })) {
    if (n === 5) {
      // Block for longer than a stream's time slice, so that the stream is about to yield to the event loop.
      await setTimeout(20);
      break;
    }
  }
  assert.deepEqual(cleaned, ["endless"]);
  assert.deepEqual((await all(ticker.count({ n: 2 }))).map(({ n }) => n), [1, 2]);
});

test("errors carry reply metadata, and misuse of a stream is reported with advice", async () => {
  const actor = defineActor({
    type: "Mistaken",
    actions: {
      refuse(ctx): never {
        ctx.setReplyMetadata("etag", "7");
        throw new ActorError(Code.ABORTED, "STALE", "It has changed.");
      },
      wrapped: (): any => (async function* () {})(),
      nested: (ctx) => all(ctx.ref(queue, "q").drain()),
    },
  });
  const kit = TestKit.of(actor, "m");
  await assert.rejects(kit.refuse(), { reason: "STALE", replyMetadata: { etag: "7" } });
  await assert.rejects(kit.wrapped(), /make it an async generator, or/);
  await assert.rejects(kit.nested(), /a turn cannot read a stream/);
});

test("a host registers streaming actions, comments and field options", () => {
  const { actions, comments } = definitionOf(TickerDef);
  assert.equal(actions[0]?.streaming, true);
  assert.deepEqual(comments, { "acme.v1.Ticker": "An actor that streams.", "acme.v1.Tick.key": "Whose it is." });
  const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptorSetOf([TickerDef])));
  assert.deepEqual(registry.getMessage("acme.v1.Tick")?.fields.map((field) => getOption(field, actor_id)), [true, false]);
});
