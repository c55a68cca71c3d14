/** Tests the built-in codecs and Zod codecs for values that JSON cannot represent. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { z } from "zod";

import { codecs, defineActor, defineChannel, exactJson } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

import type { Payload } from "#sdk/gen/callboard/type/v1/type_pb";
import { stateFormat, storedPayload } from "#sdk/state";

interface Event {
  at: Date;
  until?: Date;
  seats: Map<string, { since: Date }>;
  rows: Map<number, string>;
  marks: Set<string>;
  photo: Uint8Array;
  cents: bigint;
  price: string;
  days: Date[];
}

const eventCodec = codecs.object<Event>({
  at: codecs.date,
  until: codecs.date,
  seats: codecs.map({ values: codecs.object({ since: codecs.date }) }),
  rows: codecs.map({ keys: codecs.number }),
  marks: codecs.set(),
  photo: codecs.bytes,
  cents: codecs.bigint,
  price: codecs.decimal,
  days: codecs.list(codecs.date),
});

const event: Event = {
  at: new Date(0),
  seats: new Map([["a1", { since: new Date(5) }]]),
  rows: new Map([[7, "seven"]]),
  marks: new Set(["x"]),
  photo: new Uint8Array([0, 255, 254, 62]),
  cents: 5n,
  price: "12345678901234567890.125",
  days: [new Date(1)],
};

test("the built-in codecs use the encoding that all SDKs share", () => {
  const text = exactJson.stringify(eventCodec.encode(event));
  assert.equal(
    text,
    '{"at":"1970-01-01T00:00:00.000Z","seats":{"a1":{"since":"1970-01-01T00:00:00.005Z"}},"rows":{"7":"seven"},' +
      '"marks":["x"],"photo":"AP/+Pg==","cents":5,"price":"12345678901234567890.125","days":["1970-01-01T00:00:00.001Z"]}',
  );
  assert.deepEqual(eventCodec.decode(exactJson.parse(text)), event);
  assert.equal(codecs.decimal.decode(exactJson.parse(event.price)), event.price, "as another language writes it");
  for (const cents of [-(2n ** 70n), 2n ** 53n, 0n]) {
    assert.equal(codecs.bigint.decode(exactJson.parse(exactJson.stringify(codecs.bigint.encode(cents)) ?? "")), cents);
  }
});

test("a date is the same point in time wherever it is read", () => {
  for (const text of ["2026-12-24T19:00Z", "2026-12-24T20:00:00.000+01:00", "Thu, 24 Dec 2026 19:00:00 GMT", "2026-12-24 19:00 UTC"]) {
    assert.equal(codecs.date.decode(text).toISOString(), "2026-12-24T19:00:00.000Z", text);
  }
  assert.equal(codecs.date.decode("2026-12-24").toISOString(), "2026-12-24T00:00:00.000Z");
});

test("an invalid value is rejected with its path", () => {
  const json = eventCodec.encode(event) as Record<string, unknown>;
  for (const [wrong, why] of [
    [{ at: "soon" }, /^\.at: "soon" is not a valid timestamp/],
    [{ at: 5 }, /^\.at: 5 is not/],
    [{ at: "2026-12-24T19:00" }, /^\.at: "2026-12-24T19:00" is not a valid timestamp: it has no time zone; append "Z"/],
    [{ at: "Dec 24, 2026" }, /it has no time zone/],
    [{ seats: { a1: { since: "x" } } }, /^\.seats\.a1\.since: "x"/],
    [{ days: ["x"] }, /^\.days\[0\]: "x"/],
    [{ marks: "x" }, /^\.marks: "x" is not a list/],
    [{ photo: "%" }, /^\.photo: "%" is not base64/],
    [{ cents: 2.7 }, /^\.cents: 2.7 is not an integer/],
    [{ price: "5 EUR" }, /^\.price: "5 EUR" is not a valid JSON number/],
    [{ rows: { x: "" } }, /^\.rows\.x: "x" is not a number/],
  ] as const) {
    assert.throws(() => eventCodec.decode({ ...json, ...wrong }), { message: why });
  }
  assert.throws(() => eventCodec.encode({ ...event, at: new Date(Number.NaN) }), /\.at: Invalid Date is not a valid timestamp/);
});

const isoDate = z.codec(z.iso.datetime(), z.date(), {
  decode: (text) => new Date(text),
  encode: (date) => date.toISOString(),
});
const seats = z.codec(z.record(z.string(), z.string()), z.map(z.string(), z.string()), {
  decode: (members) => new Map(Object.entries(members)),
  encode: (map) => Object.fromEntries(map),
});

const gig = defineActor({
  type: "Gig",
  codec: z.object({ at: isoDate, seats }),
  initial: () => ({ at: new Date(0), seats: new Map<string, string>() }),
  perAction: { move: { argument: isoDate, reply: isoDate } },
  actions: {
    hold(ctx, seat: string) {
      ctx.state.seats.set(seat, "held");
      return ctx.state.seats.size;
    },
    move(ctx, at: Date) {
      const before = ctx.state.at;
      ctx.state.at = at;
      return before;
    },
  },
});

test("Zod schemas work as codecs and preserve unknown fields", async () => {
  const stored = { state: { at: "2026-01-01T00:00:00.000Z", seats: { a1: "held" }, venue: { id: 3 } } };
  const kit = TestKit.of(gig, "g", { stored });
  assert.equal(await kit.hold("a2"), 2);
  assert.deepEqual(await kit.move(new Date(5)), new Date("2026-01-01T00:00:00Z"));
  assert.deepEqual(kit.state, { at: new Date(5), seats: new Map([["a1", "held"], ["a2", "held"]]) });
  await assert.rejects(kit.move("soon" as never));
  const format = stateFormat(gig);
  const read = format.read(storedPayload(stored.state, 0, undefined) as Payload);
  (read.value as { at: Date }).at = new Date(5);
  const written = format.write(read.value, read)?.payload as Payload;
  assert.deepEqual(stateFormat({}).read(written).value, { ...stored.state, at: "1970-01-01T00:00:00.005Z" });
});

test("an object can be replaced if it has a key that all objects inherit", async () => {
  type Ticket = { due: Date; extra: object };
  const ticket = defineActor({
    type: "Ticket",
    codec: codecs.object<Ticket>({ due: codecs.date }),
    initial: (): Ticket => ({ due: new Date(0), extra: {} }),
    actions: { set: (ctx, text: string) => void (ctx.state.extra = JSON.parse(text) as object) },
  });
  for (const name of ["constructor", "toString"]) {
    const kit = TestKit.of(ticket, "t");
    await kit.set(`{"${name}": 1}`);
    await kit.set("{}");
    assert.deepEqual(kit.state.extra, {});
  }
});

test("an error has the full path and the expected type", async () => {
  const diary = defineActor({
    type: "Diary",
    codec: codecs.object<{ days: Date[] }>({ days: codecs.list(codecs.date) }),
    initial: () => ({ days: [] as Date[] }),
    actions: { add: (ctx, day: string) => void ctx.state.days.push(new Date(0), day as never) },
  });
  await assert.rejects(TestKit.of(diary, "d").add("today"), /state\.days\[1\]: "today" is not a Date/);
});

test("map keys round-trip or are rejected", () => {
  assert.throws(() => codecs.map().encode(new Map([[7, "seven"]]) as never), /^TypeError: 7 is not a string, and other map keys need a codec/);
  assert.throws(() => codecs.map().encode(new Map([["a", undefined]])), /^TypeError: \.a: undefined is not a JSON value: use null/);
  const days = codecs.map({ keys: codecs.date });
  const first = new Map([[new Date(0), 1]]);
  assert.deepEqual(days.decode(days.encode(first)), first);
  assert.throws(() => days.encode(new Map([...first, [new Date(0), 2]])), /Two keys of the map encode to the same string/);
});

test("a channel can have a codec", () => {
  const news = defineChannel("news", codecs.object<{ at: Date }>({ at: codecs.date }));
  assert.deepEqual(news.message.decode(news.message.encode({ at: new Date(3) })), { at: new Date(3) });
});

test("a map with numeric keys keeps its order, and a turn that only reorders it is stored", async () => {
  const recent = defineActor({
    type: "Recent",
    codec: codecs.list(codecs.map({ keys: codecs.number })),
    initial: () => [new Map<number, unknown>(), new Map<number, unknown>()],
    actions: {
      use({ state: [, ids] }, id: number) {
        ids?.delete(id);
        ids?.set(id, { "quoted \"1\":": [{ 2: "}", 1: "," }] });
      },
    },
  });
  const kit = TestKit.of(recent, "r");
  for (const id of [30, 2, 100, 30]) {
    await kit.use(id);
  }
  assert.deepEqual([...(kit.state?.[1]?.keys() ?? [])], [2, 100, 30]);
});

test("an object keeps the order of its numeric keys until its keys change", () => {
  const text = '[1,{"b":{"10":1,"x":[{"9":1,"8":9007199254740993}],"2":3}}]';
  const value = exactJson.parse(text) as [number, { b: Record<string, unknown> }];
  assert.equal(exactJson.stringify(value), text);
  delete value[1].b["x"];
  assert.equal(exactJson.stringify(value), '[1,{"b":{"2":3,"10":1}}]');
});

test("a timestamp keeps the digits that a Date cannot hold, until the Date changes", () => {
  const date = codecs.date.decode("2026-12-18T10:30:00.754421917+01:00");
  assert.equal(codecs.date.encode(date), "2026-12-18T09:30:00.754421917Z");
  date.setUTCHours(11);
  assert.equal(codecs.date.encode(date), "2026-12-18T11:30:00.754Z");
});

test("a value that JavaScript would silently convert is rejected", () => {
  assert.throws(() => codecs.date.decode("2026-02-29T09:30:00Z"), /is not a valid timestamp/);
  assert.equal(codecs.date.decode("2028-02-29T23:30:00-05:00").toISOString(), "2028-03-01T04:30:00.000Z");
  for (const json of [null, true, " ", [], "9007199254740993", 9007199254740993n]) {
    assert.throws(() => codecs.number.decode(json), /is not a number/);
  }
});

test("fillMissing stores the added fields once, and refuses to lose one", async () => {
  let made = 0;
  const card = defineActor({
    type: "Card",
    initial: (): { owner: string; serial?: number } => ({ owner: "", serial: (made += 1) }),
    fillMissing: true,
    actions: { serial: (ctx) => ctx.state.serial, forget: (ctx) => void delete ctx.state.serial },
  });
  const kit = TestKit.of(card, "c", { stored: { state: { owner: "ada" } } });
  const serial = await kit.serial();
  assert.equal(typeof serial, "number");
  await assert.rejects(kit.forget(), /state\.serial is missing.*set it to null/);
  assert.deepEqual(kit.state, { owner: "ada", serial });
});
