// Tests queries and logs over HTTP/JSON, server-sent events, gRPC, gRPC-Web and Connect, and their OpenAPI description.
import assert from "node:assert/strict";
import { test } from "node:test";

import { defineActor } from "@callboard/sdk";
import { Validator } from "@seriousme/openapi-schema-validator";

import { Item, Lot } from "./build/lots.js";
import * as tools from "./build/page.js";
import { events, run, setUp } from "./fixture.mjs";
import { Requests } from "./requests.mjs";

const LIVE = { accept: "text/event-stream" };
const { address, url, host, ok, refused, send } = await setUp();
const Diary = defineActor({ type: "Diary", kind: "named", initial: () => ({}), actions: { note: (ctx) => ctx.appendLog("dear") } });
await host({ actors: [Item, Lot, Diary] });
for (const [key, aisle, price] of [["a", "x", 30], ["b", "x", 4], ["c", "y", 5]]) {
  await ok(`POST /v1/default/Item/${key}/set`, { aisle, price });
  await ok(`POST /v1/default/Lot/${key}/Offer`, { seller: aisle, price });
}
const keys = (page) => (page.rows ?? page.lots).map(({ key }) => key).join("");
const next = async (stream) => (await stream.next()).value;

test("a query takes its parameters from the URL or the body, and has pages", async () => {
  const first = await ok("GET /v1/default/Item:inAisle?aisle=x&pageSize=1");
  assert.deepEqual(first.rows, [{ key: "b", price: 4 }]);
  assert.equal(keys(await ok(`GET /v1/default/Item:inAisle?aisle=x&cursor=${first.nextCursor}`)), "a");
  assert.equal(keys(await ok("GET /v1/default/Item:cheap?aisles=x&aisles=y&most=10")), "bc");
  assert.equal(keys(await ok("GET /v1/default/Item:cheap?aisles=y&most=10")), "c");
  assert.equal(keys(await ok("POST /v1/default/Item:cheap", { aisles: ["x"], most: 10 })), "b");
  const sql = "SELECT SUM(price) FROM Item WHERE aisle = :g";
  assert.deepEqual((await ok("POST /v1/default:query", { sql, parameters: { g: "x" } })).rows, [{ sum: 34 }]);
});

test("a wrong request says what is wrong, and never runs an action", async () => {
  await refused(400, /aisle/, "GET /v1/default/Item:inAisle");
  await refused(400, /colour/, "GET /v1/default/Item:inAisle?aisle=x&colour=red");
  await refused(400, /in the JSON body/, "POST /v1/default/Item:inAisle?aisle=x");
  await refused(404, /declares no query "note"/, "GET /v1/default/Diary:note");
  await refused(404, /Nothing/, "GET /v1/default/Nothing:all");
  await refused(405, /GET, HEAD, OPTIONS, POST/, "DELETE /v1/default/Item:inAisle");
  await refused(400, /after must be/, "GET /v1/default/Item/a/:log?after=-1");
  await refused(400, /unknown parameter "from"/, "GET /v1/default/Item/a/:log?from=1");
  await refused(400, /Last-Event-ID/, "GET /v1/default/Item/a/:log", undefined, { ...LIVE, "last-event-id": "x" });
  await refused(404, /WebSocket/, "GET /v1/socket");
});

test("a named actor has a log, and an actor key may look like the path of one", async () => {
  await ok("POST /v1/default/Diary/note");
  assert.deepEqual((await ok("GET /v1/default/Diary/:log")).entries.map(({ value }) => value), ["dear"]);
  await ok("POST /v1/default/Item/:log/set", { price: 9 });
  assert.equal((await ok("GET /v1/default/Item/:log")).price, 9);
});

test("a query method needs no actor key in any protocol", async () => {
  assert.equal(keys(await ok("GET /auction/lots?maxPrice=10", undefined, { "callboard-actor-key": "a" })), "bc");
  assert.equal(keys(await ok("GET /v1/default/Lot:ListOpen?max_price=4")), "b");
  assert.deepEqual((await ok("GET /auction/sellers/x/counts")).counts, [{ status: "open", lots: "2", total: "34" }]);
  assert.equal(keys(JSON.parse(await run("grpcurl", "-plaintext", "-d", '{"maxPrice": 10}', address, "auction.v1.Lot/ListOpen"))), "bc");
  for (const transport of [tools.createConnectTransport, tools.createGrpcWebTransport]) {
    const client = tools.createClient(tools.Lot, transport({ baseUrl: url }));
    const abort = new AbortController();
    assert.equal(keys(await client.listOpen({ maxPrice: 10n })), "bc");
    const pages = client.watchOpen({ maxPrice: 10n }, { signal: abort.signal })[Symbol.asyncIterator]();
    assert.equal(keys(await next(pages)), "bc");
    await client.bid({ id: "b", price: 6n });
    assert.equal(keys(await next(pages)), "cb");
    await client.bid({ id: "b", price: 4n });
    abort.abort();
  }
});

test("a live query outlasts its timeout with keep-alives, and has no event id that would stop EventSource", async () => {
  const response = await send("GET /v1/default/Item:inAisle?aisle=live", undefined, { ...LIVE, "callboard-timeout": "10s" });
  let text = "";
  for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
    text += chunk;
    if (text.includes("late")) break;
    if (text.endsWith(":\n\n")) await ok("POST /v1/default/Item/late/set", { aisle: "live" });
  }
  assert.match(text, /^data: .*"rows":\[\].*\n\n(:\n\n)+data: .*"late"/);
  const typed = events(await send("GET /auction/lots:watch?maxPrice=4", undefined, LIVE));
  const { id, data } = await next(typed);
  assert.deepEqual([id, keys(data)], [undefined, "b"]);
  await typed.return();
});

test("a log is read from either end, and Last-Event-ID resumes it", async () => {
  const values = ({ entries }) => entries.map(({ value }) => value);
  for (const value of ["10", "20", "30"]) {
    await ok("POST /v1/default/Item/log/note", value);
  }
  assert.deepEqual(values(await ok("GET /v1/default/Item/log/:log?newestFirst=true&limit=2")), [30, 20]);
  const stream = events(await send("GET /v1/default/Item/log/:log?after=0", undefined, { ...LIVE, "last-event-id": "1" }));
  const first = await next(stream);
  await ok("POST /v1/default/Item/log/note", "40");
  const second = await next(stream);
  assert.deepEqual([first.id, values(first.data), second.id, values(second.data)], ["3", [20, 30], "4", [40]]);
  await stream.return();
});

test("OpenAPI describes the parameters and replies", async () => {
  const document = await ok("GET /openapi.json");
  assert.deepEqual(await new Validator().validate(structuredClone(document)), { valid: true });
  const required = (path) => document.paths[path].get.parameters.filter((one) => one.required).map(({ name }) => name);
  assert.deepEqual([required("/v1/default/Item:cheap").sort(), required("/auction/lots")], [["aisles", "most"], []]);
  assert.deepEqual(Object.keys(document.paths).filter((path) => path.includes("ListOpen")), []);
  const reply = (path) => document.paths[path].get.responses[200].content["application/json"].schema;
  assert.ok(reply("/v1/default/Item:cheap").properties.rows.items.properties.state.anyOf);
  const requests = new Requests(document);
  for (const [path, query] of [["Item:cheap", "aisles=x&most=9"], ["Item:inAisle", "aisle=x"], ["Item/{key}/:log", ""]]) {
    assert.ok(requests.allows(reply(`/v1/default/${path}`), await ok(`GET /v1/default/${path.replace("{key}", "log")}?${query}`)), path);
  }
});

test("a query that a later host adds is served and described", async () => {
  const actions = { note: (ctx) => ctx.appendLog("dear") };
  await host({ actors: [defineActor({ type: "Diary", kind: "named", initial: () => ({}), actions, queries: { all: "SELECT _key" } })] });
  assert.equal(keys(await ok("GET /v1/default/Diary:all")), "Diary");
  assert.ok("/v1/default/Diary:all" in (await ok("GET /openapi.json")).paths);
});
