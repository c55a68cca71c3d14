/** Tests readers that lag behind their streams. */
import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";

import { create, toBinary } from "@bufbuild/protobuf";
import type { ClientReadableStream } from "@grpc/grpc-js";

import { ActorError, Code, defineActor } from "@callboard/sdk";
import { decoderOf, ReadAhead } from "#sdk/client/read-ahead";
import type { RenderRequest } from "./gen/routes_pb.js";
import { RenderRequestSchema } from "./gen/routes_pb.js";
import { realNode, until } from "./support/real-node.js";

const numbers = Array.from({ length: 100 }, (_, index) => index);
const teller = defineActor({
  type: "Teller",
  actions: {
    async *count() {
      yield* numbers;
      throw new ActorError(Code.ABORTED, "TIRED", "No more.");
    },
  },
});

const { client } = await realNode(teller);

test("a slow reader gets an action's error after all of its messages", async () => {
  const read: number[] = [];
  await assert.rejects(async () => {
    for await (const number of client.ref(teller, "t").count()) {
      read.push(number);
      if (number === 0) {
        await until(() => client.failures(teller), ({ turns }) => turns.length > 0);
      }
    }
  }, { reason: "TIRED" });
  assert.deepEqual(read, numbers);
});

test("the read-ahead buffer is bounded", async () => {
  const bytes = Buffer.from(toBinary(RenderRequestSchema, create(RenderRequestSchema, { name: "x".repeat(1 << 20) })));
  const stream = new Readable({ objectMode: true, read: () => undefined });
  for (let count = 0; count < 10; count += 1) {
    stream.push(decoderOf(RenderRequestSchema)(bytes));
  }
  const ahead = new ReadAhead(stream as ClientReadableStream<RenderRequest>);
  await ahead.next();
  assert.ok(stream.readableLength >= 5, `${stream.readableLength} of 10 are left`);
  ahead.end();
  let read = 1;
  while ((await ahead.next()) !== undefined) {
    read += 1;
  }
  assert.equal(read, 10);
});
