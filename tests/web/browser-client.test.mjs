// Tests @callboard/sdk/browser and @callboard/sdk/react in Chromium, on a page that is not a secure context.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import * as net from "node:net";
import { after, test } from "node:test";
import { gzipSync } from "node:zlib";

import { build } from "esbuild";
import { chromium } from "playwright-core";

import { run, setUp } from "./fixture.mjs";
import { startSecureNode } from "./secure-node.mjs";

const site = createServer(({ url }, response) => {
  const isScript = url === "/sdk.js";
  response.setHeader("content-type", isScript ? "text/javascript" : "text/html");
  response.end(isScript ? readFileSync("build/react-page.js") : "<main></main>");
});
await once(site.listen(0, "127.0.0.1"), "listening");
const origin = `http://shop.test:${site.address().port}`;
const node = await startSecureNode(origin);
await run("callboard", "certs", "build/socket-certs", "--host", "127.0.0.1");
const tls = await setUp(
  {
    CALLBOARD__LISTEN__TLS_CERT: "build/socket-certs/server.pem",
    CALLBOARD__LISTEN__TLS_KEY: "build/socket-certs/server.key",
    CALLBOARD__LISTEN__CORS_ORIGINS: origin,
  },
  { ca: "build/socket-certs/ca.pem" },
);
const args = ["--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP shop.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
const browser = await chromium.launch({ executablePath: (await run("which", "chromium")).trim(), args });
after(async () => {
  await browser.close();
  site.close();
});

/** Opens a page with the globals `sdk`, `client`, `item` (one of the user's actors) and `seen`. */
async function visit(context, user, { token = () => node.tokenFor(user), ...options } = {}) {
  const page = await browser.newPage({ ignoreHTTPSErrors: true });
  const errors = [];
  page.setDefaultTimeout(120_000);
  page.on("pageerror", (error) => errors.push(error));
  context.after(async () => {
    await page.close();
    assert.deepEqual(errors, []);
  });
  await page.exposeFunction("token", token);
  await page.goto(origin);
  const prepare = async ([user, options]) => {
    const sdk = await import("/sdk.js");
    const client = sdk.connect({ ...options, token: window.token });
    const item = { type: "Item", key: `${user}:1` };
    Object.assign(window, { sdk, client, item, seen: { log: [], news: [] } });
  };
  await page.evaluate(prepare, [user, { server: node.url, ...options }]);
  return page;
}

/** Follows a live query, a log and a channel, and waits until they are active. */
async function followAll(page, name) {
  await page.evaluate((name) => {
    client.watch("Item", "inAisle", { aisle: name }, ({ rows }) => (seen.prices = rows.map(({ price }) => price).join()));
    client.followLog(item, (entries) => seen.log.push(...entries.map(({ value }) => value)));
    client.subscribe(name, (message) => seen.news.push(message), { onSubscribed: () => (seen.subscribed = true) });
  }, name);
  await page.waitForFunction(() => seen.subscribed && seen.prices !== undefined);
}

const sees = (page, text) => page.waitForFunction((text) => [seen.prices, seen.log, seen.news].join(" | ") === text, text);

test("the client has no dependencies, is under 10 kB gzipped, and has types for browsers", async (context) => {
  const options = { entryPoints: ["@callboard/sdk/browser"], bundle: true, minify: true, format: "esm", write: false, metafile: true };
  const { outputFiles, metafile } = await build(options);
  const bytes = gzipSync(outputFiles[0].contents).length;
  context.diagnostic(`${bytes} bytes`);
  assert.ok(bytes < 10_000);
  assert.deepEqual(Object.keys(metafile.inputs).filter((path) => path.includes("node_modules")), []);
  await run("node_modules/.bin/tsc", ..."--strict --noEmit --module nodenext browser-types.ts".split(" "));
});

test("all kinds of request share one socket, and a user sees only permitted rows", async (context) => {
  const page = await visit(context, "ann");
  let sockets = 0;
  page.on("websocket", () => sockets++);
  await node.post("default/Item/bob:1/set", { aisle: "all", price: 666 });
  await followAll(page, "all");
  const results = await page.evaluate(async () => {
    const streamed = [];
    const reason = (error) => error.reason;
    await Promise.all([1, 2, 3, 4, 5, 6, 7, 8].map((price) => client.ref("Item", `ann:${price}`).set({ aisle: "all", price })));
    await Promise.all([client.tell(item, "note", "a"), client.call(item, "note", "b"), client.publish("all", "hello")]);
    await client.stream(item, "notes", null, (note) => streamed.push(note), { onMetadata: (it) => streamed.push(it["x-notes"]) });
    await client.call({ type: "Lot", key: "l" }, "Offer", { price: 2n ** 60n + 1n });
    const first = await client.query("Item", "inAisle", { aisle: "all" }, { pageSize: 7 });
    return [
      isSecureContext,
      streamed.join(),
      (await client.query("Item", "inAisle", { aisle: "all" }, { cursor: first.nextCursor })).rows,
      (await client.readLog(item, { newestFirst: true })).entries[0].value,
      (await new Promise((resolve) => client.watch("Lot", "WatchOpen", { maxPrice: 2n ** 61n }, resolve))).lots[0].price,
      await client.call(item, "refuse").catch(reason),
      await client.sql("SELECT * FROM Item").catch(reason),
      await new Promise((onError) => client.followLog({ type: "Item", key: "bob:1" }, onError, { onError })).then(reason),
      await client.call(item, "echo", "x".repeat(3e6)).catch(reason),
      await client.call(item, "note", "never", { signal: AbortSignal.abort() }).catch(reason),
    ];
  });
  const errors = ["SOLD", "PERMISSION_DENIED", "PERMISSION_DENIED", "PAYLOAD_TOO_LARGE", "CANCELLED"];
  assert.deepEqual(results, [false, "all,a,b", [{ key: "ann:8", price: 8 }], "b", "1152921504606846977", ...errors]);
  await sees(page, "1,2,3,4,5,6,7,8 | a,b | hello");
  await node.post("default/Item/ann:2/set", { price: 7.5 });
  await sees(page, "1,3,4,5,6,7,7.5,8 | a,b | hello");
  await node.callboard("access deny jwt:ann caller Item/ann:5");
  await sees(page, "1,3,4,6,7,7.5,8 | a,b | hello");
  assert.equal(sockets, 1);
});

test("the cursor option continues a protobuf query", async (context) => {
  const prices = await (await visit(context, "pat")).evaluate(async () => {
    await Promise.all([1, 2].map((price) => client.call({ type: "Lot", key: `p${price}` }, "Offer", { price })));
    const page = (cursor) => client.query("Lot", "ListOpen", { maxPrice: 2 }, { pageSize: 1, cursor });
    const first = await page();
    return [first, await page(first.nextPageToken)].map(({ lots }) => lots.map(({ price }) => price));
  });
  assert.deepEqual(prices, [["1"], ["2"]]);
});

test("numbers keep their digits, and values that JSON would change are refused", async (context) => {
  const results = await (await visit(context, "bea")).evaluate(async () => {
    const values = [-(2n ** 53n) - 1n, 2 ** 53 - 1, 0.1 + 0.2, 1e300, new sdk.ExactNumber("0.1000000000000000000001"), '\\":12345678901234567890'];
    const echoed = await Promise.all(values.map((value) => client.call(item, "echo", value)));
    const changed = [NaN, new Set([1]), new Uint8Array([1]), new ArrayBuffer(1), new File(["1"], "one.txt")];
    const refused = await Promise.all(changed.map((price) => client.call(item, "echo", { price }).catch(({ name }) => name)));
    return [...[values, echoed].map((list) => list.map((value) => `${typeof value} ${value}`)), refused];
  });
  assert.deepEqual(results.slice(1), [results[0], Array(5).fill("TypeError")]);
});

test("a key that is not a string fails its own call and no other", async (context) => {
  const results = await (await visit(context, "kim")).evaluate(() => {
    const calls = [7, 7n, item.key].map((key) => client.call({ type: "Item", key }, "echo", "ok"));
    return Promise.all(calls.map((call) => call.catch(({ message }) => message)));
  });
  assert.deepEqual(results, [...["number", "bigint"].map((type) => `"key" must be a string, but its type is ${type}.`), "ok"]);
});

test("calls stay in order when the node refuses some of them", async (context) => {
  const burst = () => Promise.all(Array.from({ length: 40 }, () => client.call({ type: "Narrow", key: "n" }, "next")));
  assert.deepEqual(await (await visit(context, "cy")).evaluate(burst), [...Array(40).keys()]);
});

test("a dead connection is replaced, and calls whose replies were lost are applied once", async (context) => {
  const upstreams = [];
  const relay = net.createServer((socket) => {
    const upstream = net.connect(new URL(node.url).port, "127.0.0.1");
    upstreams.push(upstream);
    [socket, upstream].forEach((one) => context.after(() => one.destroy()));
    socket.on("error", () => {}).pipe(upstream.on("error", () => {})).pipe(socket);
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");
  context.after(() => relay.close());
  const page = await visit(context, "dee", { server: `http://127.0.0.1:${relay.address().port}`, heartbeat: "3s" });
  await followAll(page, "dead");
  upstreams.at(-1).unpipe();
  await node.post("channels/dead", "meanwhile");
  const results = await page.evaluate(async () => {
    const hurried = client.call(item, "note", "a", { timeout: "1s" }).catch((error) => error);
    const counts = await Promise.all([..."bc"].map((note) => client.call(item, "note", note)));
    const { reason, retry, mayHaveRun, requestId } = await hurried;
    return [reason, retry, mayHaveRun, await client.call(item, "note", "a", { idempotencyKey: requestId }), ...counts];
  });
  assert.deepEqual(results, ["DEADLINE_EXCEEDED", "same-id", true, 1, 2, 3]);
  await sees(page, " | a,b,c | meanwhile");
});

test("an expired token is renewed without ending subscriptions", async (context) => {
  const page = await visit(context, "eve", { token: ({ refresh }) => node.tokenFor("eve", refresh ? 3_600 : 5) });
  await page.evaluate(() => void client.onStatus(({ error }) => (seen.reason ??= error?.reason)));
  await followAll(page, "renewed");
  await page.waitForFunction(() => seen.reason === "UNAUTHENTICATED");
  await node.post("channels/renewed", "hello");
  await page.evaluate(() => Promise.all([client.call(item, "set", { aisle: "renewed", price: 1 }), client.call(item, "note", "a")]));
  await sees(page, "1 | a | hello");
});

test("a token that stays invalid fails the requests, and the next request tries again", async (context) => {
  const asked = [];
  const page = await visit(context, "fay", { token: ({ refresh }) => node.tokenFor("fay", asked.push(refresh) > 2 ? 3_600 : -60) });
  const attempt = () => page.evaluate(async () => [await client.call(item, "echo", 1).catch(({ reason }) => reason), client.status.state]);
  assert.deepEqual([await attempt(), await attempt(), asked], [["UNAUTHENTICATED", "failed"], [1, "open"], [false, true, true]]);
  await page.evaluate(() => client.close());
  assert.deepEqual(await attempt(), ["CANCELLED", "closed"]);
});

test("the socket works over TLS, next to an HTTP/2 connection, and carries error details", async (context) => {
  const story = async (url) => {
    await fetch(`${url}/v1/shelves/s/books`, { method: "POST", body: '{"title": "A", "pageCount": 7}' });
    return client.call({ type: "Shelf", key: "s" }, "Add", { book: { title: "A" } }).catch(({ details }) => details[0].pageCount);
  };
  assert.equal(await (await visit(context, "gus", { server: tls.url })).evaluate(story, tls.url), 7);
});

test("hooks hydrate, follow their inputs, and leave no subscription behind", async (context) => {
  const page = await visit(context, "hal");
  const open = new Set();
  const track = ({ op, id }) => (["stream", "subscribe"].includes(op) ? open.add(id) : open.delete(id));
  page.on("websocket", (socket) => socket.on("framesent", ({ payload }) => track(JSON.parse(payload))));
  const shows = (text) => page.getByText(text, { exact: true }).waitFor();
  for (const [at, aisle] of ["red", "blue", "green"].entries()) {
    await node.post(`default/Item/hal:${at}/set`, { aisle, price: at });
    await node.post("default/Item/hal:1/note", aisle);
  }
  const rendered = await page.evaluate(() => {
    const main = document.querySelector("main");
    const props = { client, aisle: "red", item: "hal:1" };
    main.innerHTML = sdk.serverHtml(props);
    const before = [main.textContent, client.status.state];
    window.render = sdk.hydrate(main, props);
    return before;
  });
  assert.deepEqual(rendered, ["idle | loading | loading | loading | none", "idle"]);
  await shows("open | 0 | blue,green | none | none");
  await page.evaluate(() => render({ aisle: "blue" }));
  await page.click("button");
  await shows("open | 1 | green,clicked | none | 4");
  await node.post("channels/react", "hi");
  await shows("open | 1 | green,clicked | hi | 4");
  const history = await page.evaluate(() => [...sdk.history.renders, ...sdk.history.messages]);
  assert.deepEqual([history, open.size], [["red loading", "red 0", "blue loading", "blue 1", "blue hi"], 3]);
  await page.evaluate(() => render({ aisle: "", item: "bob:1" }));
  await shows("open | none | PERMISSION_DENIED | hi | none");
  await page.click("button");
  await shows("open | none | PERMISSION_DENIED | hi | PERMISSION_DENIED");
  assert.equal(open.size, 1);
  await page.evaluate(() => render({ aisle: NaN }));
  await shows("open | INVALID_ARGUMENT | PERMISSION_DENIED | hi | PERMISSION_DENIED");
});

test("subscriptions and waiting calls continue after the node has crashed, and a begun stream fails", async (context) => {
  const page = await visit(context, "ivy");
  await followAll(page, "crash");
  await page.evaluate(() => Promise.all([client.call(item, "note", "a"), client.publish("crash", "before")]));
  await sees(page, " | a | before");
  await page.evaluate(() => new Promise((begun) => (seen.stream = client.stream(item, "stall", null, begun).catch(({ reason }) => reason))));
  await node.stop("SIGKILL");
  assert.deepEqual(await page.evaluate(async () => [await seen.stream, client.status.state]), ["STREAM_INTERRUPTED", "reconnecting"]);
  await page.evaluate(() => {
    [..."bcd"].forEach((note) => client.call(item, "note", note, { timeout: "2m" }));
    client.call(item, "set", { aisle: "crash", price: 2 }, { timeout: "2m" });
  });
  await node.start();
  await sees(page, "2 | a,b,c,d | before");
  await node.post("channels/crash", "after");
  await sees(page, "2 | a,b,c,d | before,after");
});
