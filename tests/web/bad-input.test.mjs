// Tests untidy and invalid HTTP requests. Each must give the same result as clean input, or an error that names the
// cause.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { gzipSync } from "node:zlib";

import { flooded } from "./build/actors.js";
import { setUp } from "./fixture.mjs";

const { ok, refused, send, raw, open } = await setUp();
const JSON_TYPE = { "content-type": "application/json" };
const FORM = { "content-type": "application/x-www-form-urlencoded" };
const GZIP = { ...JSON_TYPE, "content-encoding": "gzip" };
const PLAIN = "POST /v1/default/Shelf/s/Echo";
const CONNECT = "POST /library.v1.Shelf/Echo";

test("JSON is accepted with a BOM, with gzip and under several content types", async () => {
  const text = '{"shelf": "s", "path": "ä"}';
  for (const path of [PLAIN, CONNECT]) {
    for (const request of [
      [`\ufeff${text}\r\n`, JSON_TYPE],
      [text, { "content-type": "application/json; charset=utf-8" }],
      [text, FORM],
      [text, { "content-type": "text/plain" }],
      [gzipSync(text), GZIP],
      ['{"path": "first", "shelf": "s", "path": "ä"}', JSON_TYPE],
    ]) {
      assert.equal((await ok(path, ...request)).path, "ä");
    }
  }
  assert.equal((await ok(PLAIN)).shelf, "s", "no body is the empty message");
});

test("invalid JSON is rejected with the location of the error", async () => {
  for (const path of [PLAIN, CONNECT]) {
    for (const [body, why] of [
      ['{"pth": 1}', /unrecognized field name 'pth'/],
      ['{"path": 1}', /expected a string.*"path"/],
      ['{"like": {"pageCount": 2147483648}}', /"like.pageCount"/],
      ['{"ids": [9223372036854775808]}', /"ids"/],
      ['{"ids": [1.5]}', /"ids"/],
      ['{"genre": "PROSE"}', /PROSE/],
      ['{"path": "a",}', /line 1 column 14/],
      ["{} {}", /trailing/],
      ['{"or":'.repeat(100_000), /recursion limit/],
      [`{"anything":${"[".repeat(100_000)}`, /recursion limit/],
    ]) {
      await refused(400, why, path, body, JSON_TYPE);
    }
  }
  await refused(400, /recursion limit/, "POST /v1/default/Counter/a/add", "[".repeat(100_000), JSON_TYPE);
});

test("the error for an unsupported encoding or format names it", async () => {
  const wide = (text) => Buffer.from(text, "utf16le");
  for (const body of [wide("\ufeff{}"), wide("{}"), wide("\ufeff{}").swap16()]) {
    await refused(415, /UTF-16/, PLAIN, body, JSON_TYPE);
    await refused(400, /UTF-16/, CONNECT, body, JSON_TYPE);
  }
  await refused(415, /not valid UTF-8/, PLAIN, Buffer.from('{"path": "ä"}', "latin1"), JSON_TYPE);
  await refused(415, /must be JSON.*form-urlencoded/, PLAIN, "path=a", FORM);
  const form = new FormData();
  form.set("path", "a");
  await refused(415, /must be JSON.*multipart/, PLAIN, form);
  await refused(415, /"br"; only gzip/, PLAIN, "{}", { "content-encoding": "br" });
  await refused(400, /not valid gzip/, PLAIN, "{}", GZIP);
});

test("an oversized body is rejected, even if it is small when compressed", async () => {
  const bomb = gzipSync(Buffer.alloc(100_000_000, " "));
  await refused(413, /exceeds the limit/, PLAIN, bomb, GZIP);
  await refused(429, /limit/, CONNECT, bomb, GZIP);
  await refused(413, /bytes/, PLAIN, { path: "x".repeat(2_000_000) });
  await refused(413, /exceeds the limit/, PLAIN, " ".repeat(4 * 1024 * 1024 + 1));
  await refused(431, /metadata/, PLAIN, {}, { "x-long": "x".repeat(9_000) });
});

test("an invalid query string is rejected", async () => {
  const echo = "GET /v1/default/Shelf/s/Echo";
  await refused(400, /no field "pth"/, `${echo}?pth=1`);
  await refused(400, /path more than once/, `${echo}?path=1&path=2`);
  await refused(400, /"lent"/, `${echo}?lent=maybe`);
  await refused(400, /not a singular message/, `${echo}?ids.a=1`);
  await refused(400, /32 messages deep/, `${echo}?${"or.".repeat(3_000)}path=1`);
  await refused(400, /belongs in the body/, `${PLAIN}?path=1`);
  await refused(400, /not in the query/, "POST /v1/default/Counter/a/add?amount=1");
});

test("a key in a path can contain any character", async () => {
  for (const key of ["a/b", "100%", "%2F", "a.b", "a b+c", "?#:", "Zoë 🎭"]) {
    const encoded = encodeURIComponent(key);
    assert.equal((await ok(`GET /v1/default/Counter/${encoded}/about`)).key, key);
    assert.equal((await ok(`REPORT /v1/shelves/${encoded}`)).shelf, key);
    await ok("POST /library.v1.Shelf/Add", { book: { title: key } }, { "callboard-actor-key": encoded });
    assert.equal((await ok(`GET /v1/shelves/${encoded}/books/`))[0].title, key);
  }
  for (const key of ["..", "100%", "Zoë"]) {
    assert.ok((await raw(`GET /v1/default/Counter/${key}/about HTTP/1.0\r\n\r\n`)).includes(`"key":"${key}"`), key);
  }
  await refused(400, /not valid UTF-8/, "GET /v1/default/Counter/%FF/about");
  await refused(400, /NUL/, "GET /v1/default/Counter/%00/about");
});

test("the error for a missing key or an empty request id explains where to set it", async () => {
  await refused(400, /field shelf or the header callboard-actor-key/, CONNECT, {});
  await refused(400, /has no key/, CONNECT, { shelf: "" }, { "callboard-actor-key": "" });
  await refused(400, /specifies no key/, "POST /v1/default/Counter//add");
  await refused(405, /KEY\/ACTION/, "POST /v1/default/Counter/add");
  await refused(400, /Idempotency-Key header is empty/, PLAIN, {}, { "idempotency-key": "" });
});

test("an unknown path is a 404 in JSON, even for a browser", async () => {
  await refused(404, /openapi\.json/, "GET /");
  await refused(404, /openapi\.json/, "GET /nothing", undefined, { accept: "text/html" });
  await refused(404, /type "Countr"/, "POST /v1/default/Countr/a/add");
  await refused(404, /sub/, "POST /v1/default/Counter/a/sub");
  await refused(404, /Burn/, "POST /library.v1.Shelf/Burn", {});
  await refused(404, /rule of library.v1.Shelf.Echo is invalid and is not served.*"nothing"/, "GET /v1/broken/1");
  await refused(400, /set the Accept header/, "POST /v1/default/Counter/a/flood", undefined, { accept: "application/json" });
  await refused(400, /returns a stream/, "POST /library.v1.Shelf/Clear", { shelf: "s" });
});

test("HEAD and OPTIONS describe a path, and a GET changes nothing", async () => {
  const head = await send("HEAD /v1/shelves/none/books");
  assert.deepEqual([head.status, head.headers.get("content-length"), await head.text()], [200, "3", ""]);
  for (const [method, status] of [["OPTIONS", 204], ["PATCH", 405]]) {
    const response = await send(`${method} /v1/shelves/none/books`);
    assert.deepEqual([response.status, response.headers.get("allow")], [status, "DELETE, GET, HEAD, OPTIONS, POST"]);
  }
  await refused(405, /POST/, "GET /v1/default/Counter/a/add");
});

test("HTTP/1.0 is answered", async () => {
  const answer = await raw('POST /v1/default/Counter/old/add HTTP/1.0\r\nContent-Length: 12\r\n\r\n{"amount":1}');
  assert.match(answer, /^HTTP\/1\.0 200 OK\r\n.*\r\n\r\n\{"total":1\}\n$/s);
});

test("a connection stays usable after a request is rejected before its body is read", async () => {
  const post = (path, body, connection) =>
    `${path} HTTP/1.1\r\nHost: localhost\r\nConnection: ${connection}\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
  const large = " ".repeat(8_000_000);
  const answers = await raw(
    post("POST /no.Such/Method", large, "keep-alive") + post(PLAIN, large, "keep-alive") + post(PLAIN, "{}", "close"),
  );
  assert.deepEqual(answers.match(/(?<=HTTP\/1\.1 )\d+/g), ["404", "413", "200"]);
});

test("a client that never reads pauses its own action, and cancels it by disconnecting", async () => {
  const socket = open("POST /v1/default/Counter/deaf/flood HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n");
  await once(socket, "readable");
  for (let before = -1, still = 0; still < 50; before = flooded.count) {
    await ok("POST /v1/default/Counter/other/add", { amount: 1 });
    still = flooded.count === before ? still + 1 : 0;
  }
  assert.ok(flooded.count < 1_000, `${flooded.count} of 5,000 messages were made`);
  socket.destroy();
  assert.deepEqual(await ok("POST /v1/default/Counter/deaf/add", { amount: 1 }), { total: 1 });
});

test("a node without authentication rejects requests from foreign origins", async () => {
  for (const origin of ["https://other.example", "null", "http://localhost.other.example"]) {
    await refused(403, /cors_origins/, "POST /v1/default/Counter/forged/add", '{"amount": 1}', { origin });
  }
  await refused(404, /no state/, "GET /v1/default/Counter/forged");
  for (const header of ["Host: other.example", "Sec-Fetch-Site: cross-site"]) {
    assert.match(await raw(`GET /openapi.json HTTP/1.0\r\n${header}\r\n\r\n`), /^HTTP\/1\.0 403/);
  }
});
