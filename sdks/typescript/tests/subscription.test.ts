/** Tests how subscriptions end and decode messages. The conformance suite tests how they resume. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import { create, fromJson, toBinary } from "@bufbuild/protobuf";
import { ValueSchema } from "@bufbuild/protobuf/wkt";

import { Code, codecs, defineChannel } from "@callboard/sdk";
import type { SubscribeResponse } from "#sdk/gen/callboard/gateway/v1/gateway_pb";
import { GatewayService, SubscribeResponseSchema } from "#sdk/gen/callboard/gateway/v1/gateway_pb";
import { LoneSchema } from "../typetests/gen/unpackaged_pb.js";
import type { ScriptedCall } from "./support/grpc-server.js";
import { scripted } from "./support/grpc-server.js";

const { subscribe } = GatewayService.method;

function said(id: string, data: Uint8Array, contentType: string): SubscribeResponse {
  const value = { channel: "c", id, resumeToken: id, body: { case: "payload", value: { contentType, data } } } as const;
  return create(SubscribeResponseSchema, { item: { case: "message", value } });
}

test("a loop that ends early closes its stream, and a client that is closed ends its subscriptions", async (t) => {
  const streams: ScriptedCall<typeof subscribe>[] = [];
  const client = await scripted(t, subscribe, (stream) => {
    streams.push(stream);
    stream.write(said("m1", Buffer.from('"hello"'), "application/json"));
  });
  for await (const item of client.subscribe("c")) {
    assert.equal(item.kind === "message" && item.message, "hello");
    break;
  }
  const [first] = streams;
  if (first?.cancelled === false) {
    await once(first, "cancelled");
  }
  const items = client.subscribe("c");
  assert.equal((await items.next()).done, false);
  const next = items.next();
  client.close();
  await assert.rejects(next, { reason: "CLIENT_CLOSED" });
  await assert.rejects(client.subscribe("c").next(), { reason: "CLIENT_CLOSED" });
});

test("a subscription survives token expiry only if the token was renewed", async (t) => {
  let streams = 0;
  const client = await scripted(t, subscribe, (stream) => {
    streams += 1;
    if (streams < 3) {
      stream.write(said(`m${streams}`, Buffer.from("1"), "application/json"));
    }
    stream.emit("error", { code: Code.UNAUTHENTICATED, details: "The token has expired." });
  });
  const heard: unknown[] = [];
  const hearing = (async () => {
    for await (const item of client.subscribe("c")) {
      heard.push(item.kind === "message" && item.id);
    }
  })();
  await assert.rejects(hearing, { reason: "UNAUTHENTICATED", message: "The token has expired." });
  assert.deepEqual(heard, ["m1", "m2"]);
});

test("an undecodable message does not end the subscription", async (t) => {
  const client = await scripted(t, subscribe, (stream) => {
    stream.write(said("m1", Buffer.from("{}"), "application/json"));
    stream.write(said("m2", toBinary(LoneSchema, create(LoneSchema)), "application/protobuf"));
    stream.write(said("m3", Buffer.from([1, 2]), "image/png"));
  });
  const typed = client.subscribe(defineChannel("c", LoneSchema));
  const first = (await typed.next()).value;
  assert.throws(() => first?.kind === "message" && first.message, { reason: "INVALID_MESSAGE" });
  const second = (await typed.next()).value;
  assert.equal(second?.kind === "message" && second.message.$typeName, LoneSchema.typeName);
  await typed.return();
  const named = client.subscribe("c");
  await named.next();
  await named.next();
  const third = (await named.next()).value;
  assert.deepEqual(third?.kind === "message" && new Uint8Array(third.message as Uint8Array), new Uint8Array([1, 2]));
  await named.return();
});

test("JSON is decoded by its channel's codec, even if an older node sends it as a Value", async (t) => {
  const client = await scripted(t, subscribe, (stream) => {
    assert.ok(stream.request.asJsonText);
    const text = '{"at":"2026-12-18T09:30:00.123Z","cents":9007199254740993}';
    // Integers that a double cannot hold arrive as strings in a protobuf `Value`.
    const json = fromJson(ValueSchema, { at: "2026-12-18T09:30:00.123Z", cents: "9007199254740993" });
    for (const body of [{ case: "jsonText", value: text }, { case: "json", value: json }] as const) {
      const value = { channel: "c", id: "m1", body };
      stream.write(create(SubscribeResponseSchema, { item: { case: "message", value } }));
    }
  });
  interface Sale {
    at: Date;
    cents: bigint;
  }
  const sales = client.subscribe(defineChannel("c", codecs.object<Sale>({ at: codecs.date, cents: codecs.bigint })));
  const expected = { at: new Date("2026-12-18T09:30:00.123Z"), cents: 9007199254740993n };
  for (const _ of ["text", "value"]) {
    const item = (await sales.next()).value;
    assert.deepEqual(item?.kind === "message" && item.message, expected);
  }
  await sales.return();
});
