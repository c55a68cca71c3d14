/** Checks the host's fast paths for frames and gRPC messages against protobuf-es and grpc-js. */
import assert from "node:assert/strict";
import { once } from "node:events";
import type { ServerHttp2Stream } from "node:http2";
import { createServer } from "node:http2";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { promisify } from "node:util";
import { gzipSync } from "node:zlib";

import type { DescMessage, JsonObject, JsonValue } from "@bufbuild/protobuf";
import { create, fromBinary, fromJson, ScalarType, toBinary } from "@bufbuild/protobuf";

import { jsonAction } from "@callboard/sdk";
import { jsonCodec, payload } from "#sdk/codec";
import { ConnectRequestSchema, ConnectResponseSchema, TurnRunSchema } from "#sdk/gen/callboard/host/v1/host_pb";
import { decodeFrames } from "#sdk/host/node-frames";
import { firstSlot, RecentIds } from "#sdk/host/recent-ids";
import { result } from "#sdk/host/result-frame";
import { ChannelFactory } from "#sdk/wire/channel-factory";
import { MessageStream } from "#sdk/wire/message-stream";

/** Sets every field, so that the test fails if the protocol gets a field that the decoder lacks. */
function filled(schema: DescMessage, text: string, base: bigint): JsonObject {
  const fields = schema.fields.filter((field) => field.oneof === undefined || field.oneof.fields[0] === field);
  return Object.fromEntries(fields.map((field) => {
    const long = String(base + BigInt(field.number));
    const scalars: Record<number, JsonValue> = {
      [ScalarType.STRING]: `${text}${field.number}.`,
      [ScalarType.BYTES]: "AP8=",
      [ScalarType.BOOL]: true,
      [ScalarType.UINT64]: long,
      [ScalarType.INT64]: text === "" ? `-${long}` : long,
    };
    const one = field.message ? filled(field.message, text, base) : (scalars[field.scalar ?? 0] ?? field.number);
    return [field.name, field.fieldKind === "list" ? [one, one] : field.fieldKind === "map" ? { [text]: one } : one];
  }));
}

test("runs are decoded as protobuf-es decodes them, without unknown fields", () => {
  const encode = (frames: ReturnType<typeof decodeFrames>): Buffer =>
    Buffer.from(toBinary(ConnectResponseSchema, create(ConnectResponseSchema, { frames: frames.map((frame) => ({ frame })) })));
  for (const text of ["", "abc", "axc", "Ã©", "é", "\ufeff😀", "__proto__", "long".repeat(50)]) {
    for (const base of [0n, 2n ** 31n, 2n ** 53n, 2n ** 62n]) {
      const value = fromJson(TurnRunSchema, filled(TurnRunSchema, text, base));
      const expected = encode(fromBinary(ConnectResponseSchema, encode([{ case: "run", value }])).frames.map(({ frame }) => frame));
      for (const message of [value, value.actor, value.state.value, ...value.turns]) {
        Object.assign(message as object, { $unknown: [{ no: 99, wireType: 2, data: Uint8Array.of(1, 8) }] });
      }
      const bytes = encode([{ case: "run", value }]);
      assert.deepEqual(encode(decodeFrames(bytes)), expected);
      assert.throws(() => decodeFrames(bytes.subarray(0, -1)));
    }
  }
});

test("results are encoded as protobuf-es encodes them", () => {
  const action = jsonAction("act");
  for (const [size, kind] of [[0, "pipe"], [100, "forward"], [300_000, "pipe"], [1, "forward"]] as const) {
    const body = payload("application/protobuf", "a.B", new Uint8Array(size).fill(7));
    const state = { ...body, typeUrl: "a.State" };
    const target = { system: "s", type: "T", key: "é😀".repeat(size) };
    const metadata = { a: "b", "": "" };
    const call = { target, action, payload: body, delayMs: 2 ** 40, dueAtMs: -5, metadata };
    const sent = { action: "act", payload: body, delayMs: 2n ** 40n, dueAtMs: -5n, metadata };
    const broadcasts = [{ channel: "c", payload: body, metadata, codec: jsonCodec() }];
    const shared = { broadcasts, checkpoint: size === 0, deactivate: size === 1, delete: size === 100 };
    const end = { outcome: { case: "reply", value: body }, state, stackTrace: "trace" } as const;
    const turnId = 2n ** 64n - 1n;
    const timers = [{ name: "set", call }, { name: "cancel", call: undefined }];
    const log = [{ payload: body, decode: () => undefined }];
    const outputs = { ...shared, effects: [call], timers, log, next: { kind, target, action } };
    const workflow = {
      ...shared,
      effects: [{ ...sent, target }],
      timers: [{ name: "set", call: sent }, { name: "cancel" }],
      log: [body],
      next: { case: kind, value: { target, action: "act" } },
    };
    const value = { ...end, turnId, tags: { values: { t: "1" } }, workflow, replyMetadata: metadata };
    const expected = toBinary(ConnectRequestSchema, create(ConnectRequestSchema, { frames: [{ frame: { case: "result", value } }] }));
    assert.equal(Buffer.compare(result(turnId, { ...end, tags: { t: "1" }, workflow: outputs }, metadata), expected), 0);
  }
});

test("the last 8,192 turn ids are recognised, and no new id is taken for a repeat", () => {
  const seen = new RecentIds();
  // Pairs of ids differ only in their highest bit.
  const idOf = (index: number): bigint => (BigInt(index % 2) << 63n) | (BigInt(index >> 1) << 8n);
  for (let index = 0; index < 40_000; index += 1) {
    assert.deepEqual([index, index, Math.max(0, index - 8_191)].map((each) => seen.add(idOf(each))), [true, false, false]);
  }
});

test("turn ids spread over the table, whichever of their bits change", () => {
  for (const shift of [0n, 8n, 32n]) {
    const slots = Array.from({ length: 8_192 }, (_, index) => firstSlot((BigInt(index) << shift) + 5n));
    assert.ok(new Set(slots).size > 4_096, `ids in steps of 2^${shift}`);
  }
});

function framed(text: string, compress = false): Buffer {
  const body = compress ? gzipSync(text) : Buffer.from(text);
  return Buffer.concat([Uint8Array.of(Number(compress), 0, 0, 0, body.length), body]);
}

for (const [chunkBytes, early] of [[1, 1], [7, 1], [1_000, 1], [7, 2]] as const) {
  test(`messages keep their order in chunks of ${chunkBytes} bytes, with ${early} sent before the response`, async (t) => {
    const server = createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    const channel = new ChannelFactory({ server: address }).open(address);
    const call = channel.makeBidiStreamRequest("/a.B/C", (bytes: Buffer) => bytes, (bytes) => bytes);
    t.after(() => (call.cancel(), channel.close(), server.close()));
    const received: string[] = [];
    const messages = new MessageStream(call, (message) => received.push(String(message)));
    const requests = ["a", "b", "c"];
    requests.slice(0, early).forEach((text) => messages.write(Buffer.from(text)));
    const [stream] = (await once(server, "stream")) as [ServerHttp2Stream];
    stream.respond({ "content-type": "application/grpc", "grpc-encoding": "gzip" }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
    await once(call, "metadata");
    assert.equal(messages.isDirect, early === 1, "check http2StreamOf against this version of grpc-js");
    requests.slice(early).forEach((text) => messages.write(Buffer.from(text)));
    call.end();
    const sent: Buffer[] = [];
    await once(stream.on("data", (chunk: Buffer) => sent.push(chunk)), "end");
    assert.deepEqual(Buffer.concat(sent), Buffer.concat(requests.map((text) => framed(text))));
    const replies = ["one", "", "a longer message", "compressed", "last"];
    const bytes = Buffer.concat(replies.map((text) => framed(text, text === "compressed")));
    for (let at = 0; at < bytes.length; at += chunkBytes) {
      await promisify((done: () => void) => stream.write(bytes.subarray(at, at + chunkBytes), done))();
    }
    stream.end();
    await once(call, "end");
    assert.deepEqual(received, replies);
  });
}
