// Tests the HTTP/JSON API: the default actor routes, `google.api.http` rules, streams and channels.
import assert from "node:assert/strict";
import { test } from "node:test";

import { actors } from "./build/actors.js";
import { events, setUp, titles } from "./fixture.mjs";

const { ok, answered, refused, send, host } = await setUp();
const EVENTS = { accept: "text/event-stream" };

async function fill(shelf, ...books) {
  for (const title of books) {
    await ok(`POST /v1/shelves/${shelf}/books`, { title });
  }
}

test("an actor without a proto is called by POST, and its state read by GET", async () => {
  await refused(404, /no state yet/, "GET /v1/default/Counter/a");
  assert.deepEqual(await ok("POST /v1/default/Counter/a/add", { amount: 2 }), { total: 2 });
  const state = await send("GET /v1/default/Counter/a");
  assert.deepEqual([await state.json(), state.headers.get("callboard-revision")], [{ total: 2 }, "1"]);
  await ok("POST /v1/default/Tally/add", { amount: 3 });
  assert.deepEqual(await ok("GET /v1/default/Tally"), { total: 3 });
});

test("a call is applied once per Idempotency-Key, also with a map in its request", async () => {
  const book = { title: "Odes", notes: Object.fromEntries([..."abcdefghij"].map((name) => [name, name])) };
  for (const key of ["order-1", '"order-1"', "order-1"]) {
    assert.deepEqual(titles((await ok("POST /v1/shelves/once/books", book, { "idempotency-key": key })).books), ["Odes"]);
  }
  await refused(400, /another action or argument/, "POST /v1/shelves/once/books", { title: "B" }, { "idempotency-key": "order-1" });
});

test("a caller can make an async call or set a timeout", async () => {
  assert.equal((await answered(202, "POST /v1/default/Counter/later/add", { amount: 1 }, { prefer: "respond-async" })).durable, true);
  assert.deepEqual(await ok("POST /v1/default/Counter/later/add", { amount: 1 }), { total: 2 });
  await answered(504, "POST /v1/default/Counter/later/hang", {}, { "callboard-timeout": "1s" });
});

test("each binding of a rule fills the request, and the path takes precedence over the body", async () => {
  await ok("POST /v1/shelves/s/books", { title: "A", page_count: 7 });
  await ok("PUT /v1/shelves/s/books/B", { title: "other" });
  await ok("POST /v1/shelves/s:add", { shelf: "other", book: { title: "C" } });
  await ok("POST /v1/default/Shelf/s/Add", { shelf: "other", book: { title: "D" } });
  const books = await ok("GET /v1/shelves/s/books");
  assert.deepEqual([titles(books), books[0]], [[..."ABCD"], { title: "A", pageCount: 7, notes: {} }]);
  assert.deepEqual(await ok("GET /v1/default/Shelf/s"), { books });
  assert.deepEqual(await ok("GET /v1/shelves/other/books"), []);
  assert.equal((await ok("REPORT /v1/shelves/s", { path: "p" })).path, "p");
  await refused(405, /POST/, "REPORT /v1/shelves/s:add");
  assert.equal((await ok("PATCH /v1/rooms/7", { shelf: "other" })).path, "rooms/7", "the key may be in a nested message");
});

test("wildcards and the query reach fields of every kind", async () => {
  const query = "ids=1&ids=9007199254740993&genre=1&lent=false&since=2027-01-01T01:00:00+01:00&mask=a_b,+bC";
  assert.deepEqual(await ok(`GET /v1/rooms/1/shelves/2/files/a/b%2Fc/d%20e?${query}&like.page_count=3&like.notes[a.b]=x+y`), {
    shelf: "rooms/1/shelves/2",
    path: "a/b%2Fc/d e",
    ids: ["1", "9007199254740993"],
    genre: "POETRY",
    lent: false,
    since: "2027-01-01T00:00:00Z",
    mask: "aB,bC",
    like: { title: "", pageCount: 3, notes: { "a.b": "x y" } },
  });
  const exact = await ok("REPORT /v1/shelves/s", '{"ids": [9007199254740993], "anything": 9007199254740993}');
  assert.deepEqual([exact.ids, exact.anything], [["9007199254740993"], "9007199254740993"]);
});

test("an HttpBody carries any bytes, both ways and in a stream", async () => {
  const scanned = await send("POST /v1/shelves/s/scan", Buffer.from([0xff, 0xfe, 0]), { "content-type": "image/png" });
  assert.deepEqual([scanned.headers.get("content-type"), ...Buffer.from(await scanned.arrayBuffer())], ["image/png", 0, 0xfe, 0xff]);
  await fill("csv", "A", "B");
  const exported = await send("GET /v1/shelves/csv:export");
  assert.deepEqual([exported.headers.get("content-type"), await exported.text()], ["text/csv", "A\nB\n"]);
});

test("an error is a google.rpc.Status with its details, and has Retry-After", async () => {
  await fill("twice", "A");
  const { code, details } = await answered(409, "POST /v1/shelves/twice/books", { title: "A" });
  assert.deepEqual([code, details[0].reason, details[1].title], [6, "HAVE_IT", "A"]);
  assert.equal(details[1]["@type"], "type.googleapis.com/library.v1.Book");
  const busy = await send("POST /v1/default/Counter/a/busy");
  assert.deepEqual([busy.status, busy.headers.get("retry-after")], [503, "3"]);
});

test("headers map to metadata in both directions, except credentials and protocol headers", async () => {
  for (const status of [200, 409]) {
    const added = await send("POST /v1/shelves/meta/books", { title: "A" }, { "x-reader": "ann" });
    assert.deepEqual([added.status, added.headers.get("x-librarian"), added.headers.get("x-stamp")], [status, "ann", "red"]);
  }
  const headers = { "accept-language": "de", "x-user": "Jürgen", authorization: "Bearer x", cookie: "a=b", "callboard-timer": "t" };
  const about = await send("GET /v1/default/Counter/a/about", undefined, headers);
  assert.deepEqual((await about.json()).metadata, { "accept-language": "de", "x-user": "Jürgen" });
  assert.deepEqual([about.headers.get("content-type"), about.headers.get("x-other")], ["application/json", null]);
});

test("a stream is JSON lines or events, and its state commits at its end", async () => {
  await fill("lines", "A", "B");
  const received = [];
  for await (const { event, data } of events(await send("GET /v1/default/Shelf/lines/Browse", undefined, EVENTS))) {
    received.push(event ?? data.title);
  }
  assert.deepEqual(received, ["A", "B", "end"]);
  const clear = async () => {
    const lines = (await (await send("DELETE /v1/shelves/lines/books")).text()).trim().split("\n");
    return lines.map((line) => JSON.parse(line)).map(({ result, error }) => result?.title ?? error.message);
  };
  assert.deepEqual(await clear(), ["A", "B"]);
  await fill("lines", "C", "chained");
  assert.deepEqual(await clear(), ["C", "That one stays."]);
  assert.deepEqual(titles(await ok("GET /v1/shelves/lines/books")), ["C", "chained"]);
  await fill("at-once", "chained");
  await refused(400, /That one stays/, "DELETE /v1/shelves/at-once/books");
});

test("a subscriber that reconnects receives the messages that it missed", async () => {
  const first = events(await send("GET /v1/channels/news", undefined, EVENTS));
  assert.equal((await first.next()).value.event, "subscribed");
  await ok("POST /v1/channels/news", '{\r\n\n  "text": "one\\n\\ndata: two"\n}', { "idempotency-key": "m/1" });
  const { id, data } = (await first.next()).value;
  assert.deepEqual(data, { text: "one\n\ndata: two" });
  assert.equal(id.split("/")[1], "m%2F1");
  await first.return();
  await ok("POST /v1/channels/news", { text: "meanwhile" });
  const again = events(await send("GET /v1/channels/news", undefined, { "last-event-id": id }));
  await again.next();
  assert.deepEqual((await again.next()).value.data, { text: "meanwhile" });
  await again.return();
});

test("a new EventSource resumes by the query, and its own reconnections by the header", async () => {
  const next = async (path, headers) => {
    const stream = events(await send(path, undefined, headers));
    await stream.next();
    await ok("POST /v1/channels/renewed", '"live"');
    const { value } = await stream.next();
    await stream.return();
    return value;
  };
  const { id } = await next("GET /v1/channels/renewed", EVENTS);
  await ok("POST /v1/channels/renewed", '"first"');
  await ok("POST /v1/channels/renewed", '"second"');
  const path = `GET /v1/channels/renewed?${new URLSearchParams({ last_event_id: id })}`;
  const first = await next(path, EVENTS);
  assert.equal(first.data, "first");
  assert.equal((await next(path, { "last-event-id": first.id })).data, "second");
});

test("one connection carries several channels, names the channel of each message, and resumes them all", async () => {
  const path = "GET /v1/channels?channel=lot%2C1&channel=lot-2&channel=lot-2";
  const first = events(await send(path, undefined, EVENTS));
  await first.next();
  await ok("POST /v1/channels/lot-2", { bid: 1 });
  const { id, data } = (await first.next()).value;
  assert.deepEqual(data, { channel: "lot-2", message: { bid: 1 } });
  await first.return();
  for (const channel of ["lot", "lot,1", "lot-2"]) {
    await ok(`POST /v1/channels/${channel}`, "2");
  }
  const again = events(await send(path, undefined, { "last-event-id": id }));
  await again.next();
  assert.deepEqual([(await again.next()).value.data.channel, (await again.next()).value.data.channel], ["lot,1", "lot-2"]);
  await again.return();
  await refused(400, /no channel was specified/, "GET /v1/channels");
  await refused(400, /both the path and the query/, "GET /v1/channels/a?channel=b");
  await refused(400, /without brackets/, "GET /v1/channels?channel=a&channel[]=b");
  await refused(400, /64/, `GET /v1/channels?${Array.from({ length: 65 }, (_, at) => `channel=${at}`).join("&")}`);
});

test("another system has its own services and channels as soon as its host connects", async () => {
  const branch = { "callboard-system": "branch" };
  await answered(404, "GET /v1/shelves/far/books", undefined, branch);
  await host({ actors, system: "branch" });
  const arrivals = events(await send("GET /v1/channels/arrivals?system=branch"));
  await arrivals.next();
  await ok("POST /v1/shelves/far/books", { title: "A" }, branch);
  assert.equal((await arrivals.next()).value.data.title, "A", "a protobuf message is received as JSON");
  await arrivals.return();
  assert.deepEqual(await ok("GET /v1/shelves/far/books"), []);
  assert.deepEqual(titles((await ok("GET /v1/branch/Shelf/far")).books), ["A"]);
});
