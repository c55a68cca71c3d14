/** Queries, projections and logs: on a real node, in the test kit, and on a node that is too old for them. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import http2 from "node:http2";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";

import type { AnyActor, Change, Client, Ctx, Page, Row } from "@callboard/sdk";
import { ActorError, Code, codecs, connect, defineActor, ExactNumber } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

import { debt, invoice } from "../samples/invoices.js";
import type { LotCtx, SellerCtx } from "./gen/lots_actor.js";
import { LotActor, LotClient, LotDef, LotQueries, SellerActor, SellerQueries } from "./gen/lots_actor.js";
import type { BidRequest, LotChange, LotState, OfferRequest } from "./gen/lots_pb.js";
import { BidRequestSchema } from "./gen/lots_pb.js";
import { welcome } from "./support/fake-node.js";
import { reason, runOf } from "./support/frames.js";
import { serveQuietly, startHost, startNode } from "./support/hosted.js";
import { all, callboard, realNode, until } from "./support/real-node.js";

const LIMIT = { timeout: 120_000 };
const NOON = new Date("2030-01-01T12:00:00Z");

type Listing = { shop: string; price: string; at: Date; serial: bigint };
const codec = codecs.object<Listing>({ price: codecs.decimal, at: codecs.date, serial: codecs.bigint });
const listing = (shop: string, price: number | string): Listing => ({ shop, price: String(price), at: NOON, serial: 0n });

const ware = defineActor({
  type: "Ware",
  initial: () => listing("", 0),
  codec,
  indexes: { byPrice: "shop, price decimal", byTime: "at timestamp", bySerial: "serial" },
  queries: {
    of: "SELECT * WHERE shop = :shop ORDER BY price",
    above: "SELECT _key WHERE shop = :shop AND price > :price",
    later: "SELECT _key, at WHERE at > :at",
    serials: "SELECT serial WHERE serial IN :serials",
  },
  log: { maxEntries: 3, maxAge: "24h" },
  perAction: { put: { argument: codec } },
  actions: {
    /** Returns the two previous prices. */
    async put(ctx, next: Listing) {
      ctx.state = next;
      ctx.appendLog(next, codec);
      if (next.price.startsWith("-")) {
        throw new ActorError(Code.INVALID_ARGUMENT, "NEGATIVE", "The price is negative.");
      }
      return (await ctx.readLog({ entry: codec, newestFirst: true, limit: 2 })).entries.map(({ value }) => value.price);
    },
    remove: (ctx) => ctx.delete(),
  },
  reads: { neighbours: async (ctx) => keys(await ctx.query("Ware", "of", { shop: ctx.state.shop })) },
});

const diary = defineActor({
  type: "Diary",
  actions: { write: (ctx, sizes: number[]) => sizes.forEach((size) => ctx.appendLog("x".repeat(size))) },
  reads: { peek: (ctx) => (ctx as unknown as Ctx<void>).appendLog("lost") },
});

class Lot extends LotActor {
  offer(ctx: LotCtx, { seller, price }: OfferRequest): LotState {
    return Object.assign(ctx.state, { seller, price, status: "open" });
  }

  bid(ctx: LotCtx, request: BidRequest): LotState {
    ctx.appendLog(request, BidRequestSchema);
    return Object.assign(ctx.state, { price: request.price });
  }
}

class Seller extends SellerActor {
  onLot(ctx: SellerCtx, { before, after }: LotChange): void {
    ctx.state.total += (after?.price ?? 0n) - (before?.price ?? 0n);
  }
}

const { client, server } = await realNode(ware, invoice, debt, Lot, Seller);
const host = (address: string, actor: AnyActor) => serveQuietly({ actors: [actor], server: address });

function keys({ rows }: Page<Row<unknown>>): string {
  return rows.map(({ key }) => key).join(" ");
}

async function put(via: Client, shop: string, prices: Record<string, number>): Promise<void> {
  for (const [key, price] of Object.entries(prices)) {
    await via.ref(ware, key).put(listing(shop, price));
  }
}

async function next<T>(items: AsyncGenerator<T, void>, wanted = (_item: T) => true): Promise<T> {
  const item = await items.next();
  assert.ok(!item.done);
  return wanted(item.value) ? item.value : next(items, wanted);
}

test("a query pages through typed rows, also in a turn", async () => {
  await put(client, "p", { p1: 100, p2: 9, p3: 20 });
  assert.equal(await client.ref(ware, "p1").neighbours(), "p2 p3 p1");
  const shop = { shop: "p" };
  const { nextCursor: cursor } = await client.query(ware, "of", shop, { pageSize: 2 });
  const rows = [{ key: "p1", state: listing("p", 100), tags: {} }];
  assert.deepEqual(await client.query(ware, "of", shop, { cursor }), { rows, nextCursor: null, partial: false });
  assert.deepEqual((await all(client.queryAll(ware, "of", shop, { pageSize: 1 }))).map(({ state }) => state?.price), ["9", "20", "100"]);
  const count = await client.sql("SELECT COUNT(*) FROM Ware WHERE shop = :shop", shop);
  assert.deepEqual([count.rows, count.columns, count.index], [[{ count: 3 }], ["count"], "byPrice"]);
});

test("every spelling of SELECT * returns decoded states", async () => {
  await put(client, "w", { w1: 1 });
  const options = { type: ware };
  const pages = [
    await client.sql("WHERE shop = 'w'", {}, options),
    await client.sql("/* all */ -- fields\n select /* of */ * FROM Ware WHERE shop = 'w'", {}, options),
  ];
  assert.deepEqual(pages.map(({ rows }) => rows[0]?.state?.at), [NOON, NOON]);
  const columns = await client.sql("/* one */ SELECT shop /* column */ FROM Ware WHERE shop = 'w'", {}, options);
  assert.deepEqual(columns.rows, [{ shop: "w" }]);
});

test("dates, decimals and bigints are exact parameters", async () => {
  const low = { ...listing("d", "0.10000000000000000001"), serial: 2n ** 63n - 2n };
  const high = { ...listing("d", "0.10000000000000000002"), serial: 2n ** 63n - 1n, at: new Date(NOON.getTime() + 1) };
  await client.ref(ware, "low").put(low);
  await client.ref(ware, "high").put(high);
  for (const price of [low.price, new ExactNumber(low.price)]) {
    assert.deepEqual((await client.query(ware, "above", { shop: "d", price })).rows, [{ key: "high" }]);
  }
  assert.deepEqual((await client.query(ware, "later", { at: NOON }, { row: codec })).rows, [{ key: "high", at: high.at }]);
  assert.deepEqual((await client.query(ware, "serials", { serials: [1n, low.serial] })).rows, [{ serial: low.serial }]);
});

test("a mistake in a declaration or a query is explained", LIMIT, async () => {
  const bad = (of: string) => host(server, defineActor({ type: "Bad", queries: { of }, actions: { touch() {} } }));
  await assert.rejects(bad("SELECT * WHERE shop = :shop"), { reason: "INDEX_REQUIRED", message: /shop/ });
  await assert.rejects(bad("SELECT * WHERE = 1"), { reason: "INVALID_QUERY", message: /column 16/ });
  await assert.rejects(client.query(ware, "of", { shop: "x" }, { cursor: "forged" }), { reason: "INVALID_CURSOR" });
  await assert.rejects(client.watch(ware, "of").next(), { reason: "INVALID_ARGUMENT", message: /shop/ });
  const scan = "SELECT * WHERE colour = 'red'";
  await assert.rejects(client.sql(scan, {}, { type: ware }), { reason: "INDEX_REQUIRED" });
  assert.deepEqual(await all(client.sqlAll(scan, {}, { type: ware, allowScan: true })), []);
});

test("a live query and a followed log survive a restart and a crash of the node", LIMIT, async (t) => {
  const data = mkdtempSync(join(tmpdir(), "callboard-live-"));
  const start = async (port = "0") => {
    const child = callboard("dev", "--data", data, "--port", port, "--admin-port", "0");
    const [line] = (await once(createInterface(child.stdout), "line")) as [string];
    const exited = once(child, "exit");
    return { ...(JSON.parse(line) as { address: string }), stop: (signal: NodeJS.Signals) => (child.kill(signal), exited) };
  };
  let node = await start();
  const running = await host(node.address, ware);
  const own = connect({ server: node.address, ...LIMIT });
  const reading = new AbortController();
  t.after(async () => {
    own.close();
    await running.stop();
    await node.stop("SIGKILL");
    rmSync(data, { recursive: true });
  });
  const pages = own.watch(ware, "of", { shop: "s" }, { signal: reading.signal });
  const entries = own.followLog({ type: "Ware", key: "a" }, { entry: codec });
  const change = async (prices: Record<string, number>, order: string): Promise<void> => {
    const [page] = await Promise.all([next(pages, (one) => keys(one) === order), put(own, "s", prices)]);
    page.rows.reverse(); // must not disturb later pages
    assert.deepEqual((await next(entries)).value, listing("s", prices["a"] ?? 0));
  };
  await change({ a: 1, b: 2, c: 4, d: 6 }, "a b c d");
  await change({ a: 3 }, "b a c d");
  for (const [signal, a, order] of [["SIGTERM", 5, "b c a d"], ["SIGKILL", 7, "b c d a"]] as const) {
    await node.stop(signal);
    [node] = await Promise.all([start(node.address.split(":")[1]), change({ a }, order)]);
  }
  const ends = [assert.rejects(pages.next(), { reason: "CANCELLED" }), assert.rejects(entries.next(), { reason: "CLIENT_CLOSED" })];
  reading.abort();
  own.close();
  await Promise.all(ends);
});

test("a followed log resumes after a proxy has reset its stream", LIMIT, async (t) => {
  const upstream = http2.connect(`http://${server}`);
  const streams = new Set<http2.ServerHttp2Stream>();
  const proxy = http2.createServer().on("stream", (stream: http2.ServerHttp2Stream, headers) => {
    const forwarded = stream.pipe(upstream.request(headers)).on("error", () => undefined);
    forwarded.on("response", (response) => (stream.respond(response), forwarded.pipe(stream)));
    streams.add(stream.on("error", () => undefined).on("close", () => forwarded.close()));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const own = connect({ server: `127.0.0.1:${(proxy.address() as AddressInfo).port}`, ...LIMIT });
  t.after(() => (own.close(), upstream.destroy(), proxy.close()));
  const entries = own.followLog({ type: "Ware", key: "reset" });
  for (const price of [1, 2, 3]) {
    await put(client, "r", { reset: price });
    assert.equal((await next(entries)).position, price);
    streams.forEach((stream) => stream.destroy(new Error("idle"))); // sends RST_STREAM with INTERNAL_ERROR
  }
});

test("a turn reads only committed entries, on a node and in the kit", async () => {
  const real = client.ref(ware, "log");
  const kit = TestKit.of(ware, "log");
  for (const actor of [real, kit]) {
    await actor.put(listing("", 9));
    await actor.remove();
    await assert.rejects(actor.put(listing("", -1)), { reason: "NEGATIVE" });
    assert.deepEqual(await Promise.all([0, 1, 2, 3].map((price) => actor.put(listing("", price)))), [[], ["0"], ["1", "0"], ["2", "1"]]);
  }
  const { entries, more } = await client.readLog(real, { limit: 2 });
  assert.deepEqual([entries.map(({ position }) => position), more], [[3, 4], true]);
  assert.deepEqual(kit.logValues, [1, 2, 3].map((price) => listing("", price)));
  await kit.clock.advance("25h");
  assert.deepEqual(kit.logValues, []);
  await assert.rejects(kit.neighbours(), /need a real node/);
});

test("a projection follows changes and moves", LIMIT, async () => {
  for (const [key, customer, due] of [["1", "ada", 1], ["2", "ada", 20], ["2", "bob", 40], ["1", "ada", 2]] as const) {
    await client.ref(invoice, key).update({ customer, due });
  }
  const pages = client.watchSql("SELECT * ORDER BY _key", {}, { type: debt });
  await next(pages, ({ rows }) => rows.map(({ state }) => state?.total).join() === "2,40");
  await pages.return();
});

test("a codec decodes the states of a change", async () => {
  const latest = defineActor({
    type: "Latest",
    initial: () => ({ at: 0 }),
    sources: [{ type: "Ware", action: "onWare" }],
    perAction: { onWare: { argument: codecs.object<Change<Listing>>({ before: codec, after: codec }) } },
    actions: { onWare: (ctx, { after }: Change<Listing>) => void (ctx.state.at = after?.at.getTime() ?? 0) },
  });
  const kit = TestKit.of(latest, "a");
  await kit.onWare({ source: { type: "Ware", key: "a" }, revision: 1, action: "put", before: null, after: listing("s", 1) });
  assert.equal(kit.state.at, NOON.getTime());
});

test("an index follows a migrated state", async (t) => {
  const old = defineActor({ type: "Renamed", initial: () => ({ store: "s" }), actions: { touch() {} } });
  const renamed = defineActor({
    type: "Renamed",
    initial: () => ({ shop: "", touches: 0 }),
    stateVersion: 1,
    migrate: ({ store }: { store: string }) => ({ shop: store, touches: 0 }),
    indexes: { byShop: "shop" },
    queries: { of: "SELECT * WHERE shop = 's'", every: "SELECT *" },
    actions: { touch: (ctx) => (ctx.state.touches += 1) },
  });
  let running = await host(server, old);
  t.after(() => running.stop());
  await client.ref(old, "r").touch();
  await running.stop();
  running = await host(server, renamed);
  const states = async (name: "of" | "every") => (await client.query(renamed, name)).rows.map(({ state }) => state);
  assert.deepEqual([await states("every"), await states("of")], [[{ shop: "s", touches: 0 }], []]);
  await client.ref(renamed, "r").touch();
  assert.deepEqual(await states("of"), [{ shop: "s", touches: 1 }]);
});

test("a generated client runs protobuf queries", LIMIT, async () => {
  const lots = new LotClient(client);
  const queries = new LotQueries(client);
  const price = 2n ** 62n + 1n;
  await lots.ref("a").offer({ id: "a", seller: "ada", price: 1n });
  await lots.ref("b").offer({ id: "b", seller: "ada", price: 2n });
  const { nextPageToken: pageToken } = await queries.listOpen({ maxPrice: 9n, pageSize: 1 });
  assert.deepEqual((await queries.listOpen({ maxPrice: 9n, pageToken })).lots.map(({ key }) => key), ["b"]);
  const pages = queries.watchOpen({ maxPrice: 9n });
  assert.equal((await next(pages)).lots.length, 2);
  await lots.ref("a").bid({ id: "a", price });
  assert.deepEqual((await next(pages)).lots.map(({ key }) => key), ["b"]);
  await pages.return();
  assert.equal((await client.readLog(lots.ref("a"), { entry: BidRequestSchema })).entries[0]?.value.price, price);
  assert.equal((await client.sql("SELECT * WHERE _key = 'a'", {}, { type: LotDef })).rows[0]?.state?.price, price);
  const total = async () => (await new SellerQueries(client).top()).sellers[0]?.total;
  assert.equal(await until(total, (sum) => sum === price + 2n), price + 2n);
});

test("a repeated turn keeps its call ids, whatever it reads", async () => {
  const pay = async (ctx: Ctx<unknown>): Promise<void> => {
    await Promise.all(Array.from({ length: ctx.attempt }, () => ctx.readLog()));
    await ctx.ref(ware, "w").remove();
  };
  const kit = TestKit.of(defineActor({ type: "Reader", actions: { pay } }), "r");
  const ids: string[] = [];
  kit.stub(ware, { remove: (_argument, _target, { requestId }) => void ids.push(requestId) });
  await kit.pay(undefined, { idempotencyKey: "k", fault: "before-commit" });
  assert.deepEqual(ids, ["k/0", "k/0"]);
});

test("an invalid append fails its turn", async () => {
  const kit = TestKit.of(diary, "d");
  await assert.rejects(kit.peek(), /read-only and cannot append/);
  await assert.rejects(kit.write([2 ** 18]), /limit is 262144/);
  await assert.rejects(kit.write(Array<number>(8).fill(2 ** 17)), /limit is 1048576/);
  await assert.rejects(kit.write(Array<number>(1025).fill(0)), /limit is 1024/);
  assert.deepEqual(kit.logValues, []);
});

test("an old node gets no declarations and no log entries", async () => {
  const { session } = await startHost({ actors: [diary] });
  session.send(runOf("Diary", "a", [[1n, "write", [1]]]));
  assert.equal(reason(await session.next("result")), "PROTOCOL_VERSION");
  for (const actor of [ware, debt, Lot]) {
    const node = await startNode();
    const serving = host(node.address, actor);
    (await node.session()).send({ case: "welcome", value: { ...welcome(1n), protocolMinor: 1 } });
    await assert.rejects(serving, { reason: "PROTOCOL_VERSION", message: /indexes.*upgrade the node/ });
  }
});
