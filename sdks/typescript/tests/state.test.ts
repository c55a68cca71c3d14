/** Tests reading states that other code wrote: other versions, other languages, and values with codecs. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { create, toBinary } from "@bufbuild/protobuf";

import type { ValueCodec } from "@callboard/sdk";
import { defineActor, jsonAction } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

import { payload } from "#sdk/codec";
import type { Payload } from "#sdk/gen/callboard/type/v1/type_pb";
import { stateFormat } from "#sdk/state";
import type { Everything } from "../typetests/gen/acme/v1/matrix_pb.js";
import { EverythingSchema, PartSchema } from "../typetests/gen/acme/v1/matrix_pb.js";

const json = (text: string, contentType = "application/json") => payload(contentType, "", Buffer.from(text));
const textOf = (written: Payload | undefined): string => Buffer.from(written?.data ?? []).toString();

test("a turn that changed nothing writes nothing, however the state was encoded", () => {
  const format = stateFormat({ settings: {} });
  for (const text of ['{"total":1}', '{ "total": 1.0, "caf\\u00e9": [1, 2] }', '{"b":1,"1":12345678901234567890}']) {
    const read = format.read(json(text));
    assert.equal(format.write(read.value, read), undefined, text);
  }
  const read = format.read(json('{ "total": 1, "new": {"by": "v2"} }'));
  (read.value as { total: number }).total = 2;
  assert.equal(textOf(format.write(read.value, read)?.payload), '{"total":2,"new":{"by":"v2"}}');
});

interface Event {
  at: Date;
  seats: Map<string, { held: boolean }>;
  tags: Set<string>;
}

interface StoredEvent {
  at: string;
  seats: Record<string, { held: boolean }>;
  tags: string[];
}

/** A codec that drops unknown fields, as strict schemas do. */
const eventCodec: ValueCodec<Event> = {
  encode: ({ at, seats, tags }) => ({ at: at.toISOString(), seats: Object.fromEntries(seats), tags: [...tags] }),
  decode(json) {
    const { at, seats, tags } = json as StoredEvent;
    if (Number.isNaN(Date.parse(at))) {
      throw new Error(`"${at}" is no time`);
    }
    const known = Object.entries(seats).map(([seat, { held }]) => [seat, { held }] as const);
    return { at: new Date(at), seats: new Map(known), tags: new Set(tags) };
  },
};

const event = defineActor({
  type: "Event",
  codec: eventCodec,
  initial: (): Event => ({ at: new Date(0), seats: new Map(), tags: new Set() }),
  perAction: { move: { argument: { encode: (at: Date) => at.toISOString(), decode: (text) => new Date(text as string) } } },
  actions: {
    hold(ctx, seat: string) {
      ctx.state.seats.set(seat, { held: true });
      return ctx.state.seats.size;
    },
    move(ctx, at: Date) {
      ctx.state.at = at;
      return at.getTime();
    },
  },
});

test("with a codec, dates, maps and sets are kept", async () => {
  const kit = TestKit.of(event, "gig");
  assert.equal(await kit.hold("a1"), 1);
  assert.equal(await kit.hold("a2"), 2);
  assert.equal(await kit.move(new Date(5)), 5);
  await kit.restart();
  assert.deepEqual(kit.state, {
    at: new Date(5),
    seats: new Map([["a1", { held: true }], ["a2", { held: true }]]),
    tags: new Set(),
  });
  await assert.rejects(kit.move(new Date(NaN)), RangeError);
  assert.equal(kit.state.at.getTime(), 5);
});

test("a state that its own codec cannot read back is not committed", async () => {
  const broken = defineActor({
    type: "Broken",
    codec: { encode: (state: { at: Date }) => ({ at: state.at.getTime() }), decode: eventCodec.decode as never },
    initial: () => ({ at: new Date(0) }),
    actions: {
      touch(ctx) {
        ctx.state.at = new Date(1);
      },
    },
  });
  const kit = TestKit.of(broken, "b");
  await assert.rejects(kit.touch(), /The codec of the state cannot decode its own output/);
  assert.equal(kit.revision, 0n);
});

test("fields that a codec drops survive a turn on a version that does not know them", async () => {
  const stored = {
    at: "2026-01-01T00:00:00.000Z",
    seats: { a1: { held: false, price: 5 }, a2: { held: false, price: 6 } },
    tags: ["x"],
    venue: { id: 12345678901234567890n },
  };
  const format = stateFormat({ settings: { codec: eventCodec } });
  const read = format.read(json('{"at":"2026-01-01T00:00:00.000Z","seats":{"a1":{"held":false,"price":5},"a2":{"held":false,"price":6}},"tags":["x"],"venue":{"id":12345678901234567890}}'));
  assert.equal(format.write(read.value, read), undefined);
  const state = read.value as Event;
  state.seats.delete("a2");
  state.seats.set("a1", { held: true });
  const kept = stateFormat({}).read(format.write({ ...state }, read)?.payload as never).value;
  assert.deepEqual(kept, { ...stored, seats: { a1: { held: true, price: 5 } } });
});

test("list elements keep their unknown fields when they move", () => {
  interface Item {
    sku: string;
    count: number;
  }
  const items: ValueCodec<Item[]> = {
    encode: (list) => list,
    decode: (list) => (list as Item[]).map(({ sku, count }) => ({ sku, count })),
  };
  const format = stateFormat({ settings: { codec: items } });
  const write = (change: (list: Item[]) => Item[]): unknown => {
    const read = format.read(json('[{"sku":"a","count":1,"new":1},{"sku":"b","count":1,"new":2}]'));
    const { payload: written } = format.write(change(read.value as Item[]), read) ?? {};
    return JSON.parse(textOf(written));
  };
  const a = { sku: "a", count: 1, new: 1 };
  const b = { sku: "b", count: 1, new: 2 };
  assert.deepEqual(write((list) => list.map((item) => ({ ...item, count: 2 }))), [{ ...a, count: 2 }, { ...b, count: 2 }]);
  assert.deepEqual(write((list) => [...list].reverse()), [b, a]);
  assert.deepEqual(write(([, second]) => [second as Item, { sku: "c", count: 3 }]), [b, { sku: "c", count: 3 }]);
  assert.deepEqual(write((list) => list.slice(1)), [b]);
});

interface Guest {
  who: string;
  n: number;
}

const guestsCodec: ValueCodec<Guest[]> = {
  encode: (list) => list,
  decode: (list) => (list as Guest[]).map(({ who, n }) => ({ who, n })),
};

test("unknown fields never move to another element", () => {
  const format = stateFormat({ settings: { codec: guestsCodec } });
  const stored = ["ann", "bob", "cid"].map((who) => ({ who, n: 1, note: `of ${who}` }));
  const changes: Record<string, [change: (list: Guest[]) => void, kept: string[], isLost: boolean]> = {
    sortedAndNumbered: [(list) => list.reverse().forEach((guest, at) => (guest.n = 5 + at)), ["bob"], true],
    firstReplaced: [(list) => (list[0] = { who: "new", n: 1 }), ["bob", "cid"], true],
    allReplaced: [(list) => list.splice(0, 3, ...["x", "y", "z"].map((who) => ({ who, n: 1 }))), [], true],
    countedUp: [(list) => list.forEach((guest) => (guest.n += 1)), ["ann", "bob", "cid"], false],
    removed: [(list) => list.shift(), ["bob", "cid"], false],
    removedAndCountedUp: [(list) => list.splice(0, 1) && list.forEach((guest) => (guest.n += 1)), [], true],
  };
  for (const [name, [change, kept, isLost]] of Object.entries(changes)) {
    const read = format.read(json(JSON.stringify(stored)));
    const list = read.value as Guest[];
    change(list);
    const { payload: written, lost } = format.write(list, read) ?? {};
    const notes = (JSON.parse(textOf(written)) as { who: string; note?: string }[])
      .filter(({ note }) => note !== undefined)
      .map(({ who, note }) => [who, note]);
    assert.deepEqual(notes.sort(), kept.map((who) => [who, `of ${who}`]), name);
    assert.deepEqual(lost, isLost ? ["state"] : undefined, name);
  }
});

test("unknown fields never move to another object, or to an element that only shares a string", () => {
  interface Order {
    card: { last4: string; bank?: string | boolean };
    lines: { sku: string; size: string }[];
  }
  const codec: ValueCodec<Order> = {
    encode: (order) => order,
    decode(json) {
      const { card, lines } = json as Order;
      return { card: { last4: card.last4, ...(card.bank && { bank: card.bank }) }, lines: lines.map(({ sku, size }) => ({ sku, size })) };
    },
  };
  const format = stateFormat({ settings: { codec } });
  const after = (card: object, change: (order: Order) => void): [unknown, unknown] => {
    const lines = [{ sku: "shirt", size: "S", note: "for ben" }, { sku: "shirt", size: "M", note: "for anna" }];
    const read = format.read(json(JSON.stringify({ card, lines })));
    change(read.value as Order);
    const { payload: written, lost } = format.write(read.value, read) ?? {};
    return [JSON.parse(textOf(written)), lost];
  };
  const old = { last4: "1111", token: "tok_1111" };
  const lines = [{ sku: "shirt", size: "S", note: "for ben" }, { sku: "shirt", size: "M", note: "for anna" }];
  const other = { last4: "2222" };
  assert.deepEqual(after(old, (order) => (order.card = other)), [{ card: other, lines }, ["state.card"]]);
  assert.deepEqual(after(old, (order) => (order.card.last4 = "2222")), [{ card: { ...old, last4: "2222" }, lines }, undefined]);
  const moved = (order: Order): unknown => (order.card = { ...order.card, last4: "2222" });
  assert.deepEqual(after({ ...old, bank: "b" }, moved), [{ card: { ...old, bank: "b", last4: "2222" }, lines }, undefined]);
  const valid = { last4: "2222", bank: true };
  assert.deepEqual(after({ ...old, bank: true }, (order) => (order.card = valid)), [{ card: valid, lines }, ["state.card"]]);
  const unset = { last4: "", token: "t" };
  assert.deepEqual(after(unset, (order) => (order.card = { last4: "" }) && order.lines.pop()), [{ card: unset, lines: [lines[0]] }, undefined]);
  const exchange = (order: Order): unknown => order.lines.splice(1, 1, { sku: "shirt", size: "XL" });
  assert.deepEqual(after(old, exchange), [{ card: old, lines: [lines[0], { sku: "shirt", size: "XL" }] }, ["state.lines"]]);
});

test("elements with an id keep their unknown fields through any change", () => {
  const byId: ValueCodec<{ id: number; n: number }[]> = {
    encode: (list) => list,
    decode: (list) => (list as { id: number; n: number }[]).map(({ id, n }) => ({ id, n })),
  };
  const format = stateFormat({ settings: { codec: byId } });
  const read = format.read(json('[{"id":1,"n":1,"new":1},{"id":2,"n":2,"new":2},{"id":3,"n":3,"new":3}]'));
  const written = format.write([{ id: 3, n: 1 }, { id: 4, n: 2 }, { id: 1, n: 3 }], read);
  assert.equal(textOf(written?.payload), '[{"id":3,"n":1,"new":3},{"id":4,"n":2},{"id":1,"n":3,"new":1}]');
  assert.equal(written?.lost, undefined);
});

test("a Map stored as entries keeps unknown fields by key", () => {
  type Seats = Map<string | number, { n: number }>;
  const entries: ValueCodec<Seats> = {
    encode: (seats) => [...seats],
    decode: (list) => new Map((list as [string, { n: number }][]).map(([seat, { n }]) => [seat, { n }])),
  };
  const format = stateFormat({ settings: { codec: entries } });
  const after = (stored: string, change: (seats: Seats) => void): string => {
    const read = format.read(json(stored));
    change(read.value as Seats);
    return textOf(format.write(read.value, read)?.payload);
  };
  const named = '[["a",{"n":1,"new":1}],["b",{"n":1,"new":2}]]';
  assert.equal(
    after(named, (seats) => seats.delete("a") && seats.set("b", { n: 5 }).set("c", { n: 1 })),
    '[["b",{"n":5,"new":2}],["c",{"n":1}]]',
  );
  const numbered = '[[1,{"n":1,"new":1}]]';
  assert.equal(after(numbered, (seats) => seats.set(1, { n: 2 })), '[[1,{"n":2,"new":1}]]');
  assert.equal(after(numbered, (seats) => seats.delete(1) && seats.set(2, { n: 1 })), '[[2,{"n":1}]]');
});

test("nested lists keep unknown fields", () => {
  const rows: ValueCodec<{ n: number }[][]> = {
    encode: (all) => all,
    decode: (all) => (all as { n: number }[][]).map((row) => row.map(({ n }) => ({ n }))),
  };
  const format = stateFormat({ settings: { codec: rows } });
  const read = format.read(json('[[{"n":1,"new":1},{"n":2,"new":2}],[{"n":3,"new":3}]]'));
  const [[first] = []] = read.value as { n: number }[][];
  (first as { n: number }).n = 7;
  const written = format.write(read.value, read)?.payload;
  assert.equal(textOf(written), '[[{"n":7,"new":1},{"n":2,"new":2}],[{"n":3,"new":3}]]');
});

test("the log has the path at which unknown fields were lost", async () => {
  const lines: [string, unknown][] = [];
  const party = defineActor({
    type: "Party",
    codec: guestsCodec,
    initial: (): Guest[] => [],
    actions: {
      replace(ctx) {
        ctx.state = ctx.state.map(({ n }) => ({ who: "new", n }));
      },
    },
  });
  const logger = { log: (level: string, _message: string, { places }: { places?: unknown }) => void lines.push([level, places]) };
  const kit = TestKit.of(party, "p", { stored: { state: [{ who: "ann", n: 1, note: "of ann" }] }, logger });
  await kit.replace();
  assert.deepEqual(lines, [["warn", "state"]]);
});

test("a constant initial state is not shared between actors or modified by a failed turn", async () => {
  const EMPTY = { seats: {} as Record<string, boolean>, total: 0 };
  const hall = defineActor({
    type: "Hall",
    initial: () => EMPTY,
    actions: {
      hold(ctx, seat: string) {
        ctx.state.seats[seat] = true;
        ctx.state.total += 1;
        if (seat === "taken") {
          throw new Error("no");
        }
      },
    },
  });
  const NOW = { at: new Date(0), seats: new Map<string, { held: boolean }>(), tags: new Set<string>() };
  const gig = defineActor({
    type: "Gig",
    codec: eventCodec,
    initial: () => NOW,
    actions: { hold: (ctx, seat: string) => void ctx.state.seats.set(seat, { held: true }) },
  });
  const [ann, bob] = [TestKit.of(hall, "ann"), TestKit.of(hall, "bob")];
  await assert.rejects(ann.hold("taken"));
  await ann.hold("s1");
  await bob.hold("s2");
  assert.deepEqual([ann.state, bob.state], [{ seats: { s1: true }, total: 1 }, { seats: { s2: true }, total: 1 }]);
  await TestKit.of(gig, "ann").hold("s1");
  assert.equal(TestKit.of(gig, "bob").state.seats.size, 0);
});

const doc = defineActor({
  type: "Doc",
  stateVersion: 2,
  migrate: (old: { name: string } | { title: string }) => ("name" in old ? { title: old.name, pages: 1 } : { ...old, pages: 1 }),
  initial: () => ({ title: "new", pages: 0 }),
  init(ctx) {
    assert.equal(typeof ctx.state.title, "string", "init sees migrated states only");
  },
  actions: {
    look: (ctx) => ctx.state.title,
    turn(ctx) {
      ctx.state.pages += 1;
    },
  },
});

test("a state of an older version goes through migrate first", async () => {
  for (const stored of [{ state: { name: "Faust" } }, { state: { title: "Faust", extra: 1 }, version: 1 }]) {
    const kit = TestKit.of(doc, "d", { stored });
    assert.equal(kit.state.title, "Faust");
    assert.equal(await kit.look(), "Faust");
    await kit.turn();
    assert.equal(kit.state.pages, 2);
  }
});

test("the initial state is stored by the first turn, so later changes to initial do not affect it", async () => {
  const greeter = (greeting: string) =>
    defineActor({
      type: "Greeter",
      initial: () => ({ greeting }),
      actions: { hear: () => undefined },
      reads: { greet: (ctx) => ctx.state.greeting },
    });
  const first = TestKit.of(greeter("hello"), "g");
  await first.greet();
  assert.equal(first.revision, 0n, "a reading turn writes nothing");
  await first.hear();
  const next = TestKit.of(greeter("good day"), "g", { stored: { state: first.state } });
  assert.equal(await next.greet(), "hello");
  const format = stateFormat({});
  const written = format.write({ greeting: "hello" }, undefined)?.payload;
  assert.equal(textOf(written), '{"greeting":"hello"}');
});

test("a missing new field is named in the action's error, and once by a state check", async () => {
  const lines: string[] = [];
  const logger = { log: (_level: string, message: string, { members }: { members?: unknown }) => void lines.push(`${message} ${members}`) };
  const counter = defineActor({
    type: "Counter",
    initial: () => ({ total: 0, visits: 0, marks: [] as string[] }),
    actions: {
      mark: (ctx, mark: string) => ctx.state.marks.push(mark),
      visit(ctx) {
        ctx.state.visits += 1;
      },
      fail(ctx) {
        throw new Error(`no luck with ${ctx.state.total}`);
      },
    },
  });
  const old = () => TestKit.of(counter, "c", { stored: { state: { total: 5 } }, logger });
  await assert.rejects(old().mark("x"), /TypeError: Cannot read .* The stored state lacks visits, marks: .* add it in migrate/);
  await assert.rejects(old().visit(), /state\.visits is NaN, .* The stored state lacks visits, marks/);
  await assert.rejects(TestKit.of(counter, "new").fail(), { message: /^(?!.*lacks).*no luck with 0/ });
  lines.splice(0);
  const check = jsonAction<void, void>("$check", { readOnly: true });
  const kit = old();
  await kit.invoke(kit.self, check, undefined);
  await kit.invoke(kit.self, check, undefined);
  assert.deepEqual(lines.map((line) => /^a stored state lacks .* visits, marks$/.test(line)), [true]);
});

test("a migrated state is written with the next change, under its version", () => {
  const format = stateFormat(doc);
  const read = format.read(json('{"name":"Faust"}'));
  assert.equal(format.write(read.value, read), undefined);
  (read.value as { pages: number }).pages = 7;
  const written = format.write(read.value, read)?.payload;
  assert.equal(written?.contentType, "application/json; version=2");
  assert.deepEqual(format.read(written as never).value, { title: "Faust", pages: 7 });
});

test("a newer or unreadable state is preserved, and no action runs", async () => {
  const ran: string[] = [];
  const lines: Record<string, unknown>[] = [];
  const plain = defineActor({
    type: "Doc",
    initial: () => ({ title: "" }),
    actions: {
      touch() {
        ran.push("touch");
      },
    },
  });
  const logger = { log: (_level: string, message: string, fields: object) => void lines.push({ message, ...fields }) };
  const kit = TestKit.of(plain, "d", { stored: { state: { title: "Faust" }, version: 3 }, logger });
  await assert.rejects(kit.touch(), { reason: "STATE_UNREADABLE", code: 13, fromActor: false });
  assert.deepEqual(ran, []);
  const { actor, action, attempt, reason, why } = lines[0] ?? {};
  assert.deepEqual({ actor, action, attempt, reason }, { actor: "Doc/d", action: "touch", attempt: 1, reason: "STATE_UNREADABLE" });
  assert.match(String(why), /has version 3/);
  JSON.stringify(lines);
});

test("an exception from migrate is attributed to migrate", async () => {
  const migrate = (stored: { name: { last: string } }): object => ({ title: stored.name.last });
  const book = defineActor({ type: "Book", stateVersion: 1, migrate, initial: () => ({ title: "" }), actions: { open() {} } });
  const why = { reason: "STATE_UNREADABLE", message: /cannot be read: migrate failed on a state of version 0: TypeError: Cannot read/ };
  await assert.rejects(TestKit.of(book, "b", { stored: { state: {} } }).open(), why);
});

test("a migrate without a version is refused", () => {
  assert.throws(() => defineActor({ type: "T", migrate: () => 0, initial: () => 0, actions: {} }), /needs a stateVersion/);
});

test("unknown protobuf fields survive a turn, even in messages that the action replaced", () => {
  const unknown = [{ no: 9_999, wireType: 0, data: new Uint8Array([7]) }];
  const nested = create(PartSchema, { count: 1 });
  nested.$unknown = unknown;
  const stored = create(EverythingSchema, { parts: { a: nested }, maybe: "x" });
  stored.$unknown = unknown;
  const format = stateFormat({ state: EverythingSchema });
  const read = format.read(payload("application/protobuf", "acme.v1.Everything", toBinary(EverythingSchema, stored)));
  assert.equal(format.write(read.value, read), undefined);
  for (const value of [
    { parts: { a: { count: 2 } }, maybe: "y" },
    Object.assign(read.value as Everything, { maybe: "z" }),
  ]) {
    const kept = format.read(format.write(value, read)?.payload as never).value as Everything;
    assert.equal(kept.maybe, value.maybe);
    assert.deepEqual([kept.$unknown, kept.parts["a"]?.$unknown], [unknown, unknown]);
  }
});

test("migrate converts JSON to protobuf, and receives an older protobuf state as a message", () => {
  const migrate = (old: { count: number } | Everything): object => ({ maybe: "count" in old ? String(old.count) : old.maybe });
  const format = stateFormat({ state: EverythingSchema, settings: { stateVersion: 1, migrate } });
  assert.equal((format.read(json('{"count":3}')).value as Everything).maybe, "3");
  const older = toBinary(EverythingSchema, create(EverythingSchema, { maybe: "m" }));
  assert.equal((format.read(payload("application/protobuf", "acme.v1.Everything", older)).value as Everything).maybe, "m");
});
