// Tests useLiveList, and the deletions of useLog, with React in Chromium.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { after, test } from "node:test";

import { chromium } from "playwright-core";

import { Card, Flash, Note } from "./build/cards.js";
import { run, setUp } from "./fixture.mjs";

const site = createServer(({ url }, response) => {
  const isScript = url === "/sdk.js";
  response.setHeader("content-type", isScript ? "text/javascript" : "text/html");
  response.end(isScript ? readFileSync("build/list-page.js") : "<main></main>");
});
await once(site.listen(0, "127.0.0.1"), "listening");
const origin = `http://127.0.0.1:${site.address().port}`;
const node = await setUp({ CALLBOARD__LISTEN__CORS_ORIGINS: origin });
await node.host({ actors: [Card, Flash, Note] });
const args = ["--disable-quic", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
const browser = await chromium.launch({ executablePath: (await run("which", "chromium")).trim(), args });
after(async () => {
  await browser.close();
  site.close();
});

const call = (actor, action, value = {}) => node.ok(`POST /v1/default/${actor}/${action}`, JSON.stringify(value), { "content-type": "application/json" });

/** Opens a page and renders it. `relay` receives the page's side and the node's side of each WebSocket. */
async function visit(context, props, relay) {
  const page = await browser.newPage();
  const errors = [];
  page.setDefaultTimeout(120_000);
  page.on("pageerror", (error) => errors.push(error));
  context.after(async () => {
    await page.close();
    assert.deepEqual(errors, []);
  });
  if (relay !== undefined) {
    await page.routeWebSocket(/socket/, (socket) => relay(socket, socket.connectToServer()));
  }
  await page.goto(origin);
  const prepare = async ([server, props]) => {
    const sdk = await import("/sdk.js");
    const client = sdk.connect({ server });
    Object.assign(window, { sdk, client, latest: () => sdk.renders.at(-1) });
    sdk.render(client, props);
  };
  await page.evaluate(prepare, [node.url, props]);
  return page;
}

const lists = (page, keys) =>
  page.waitForFunction((wanted) => [...document.querySelectorAll("li")].map((item) => item.textContent).join() === wanted, keys.join());
const logs = (page, text) => page.waitForFunction((wanted) => document.querySelector("output")?.textContent === wanted, text);

/** Creates the cards `${board}1` and so on, whose ranks are their numbers. Returns their keys. */
async function fill(board, count, body = "") {
  const keys = Array.from({ length: count }, (_, at) => `${board}${at + 1}`);
  for (const [at, key] of keys.entries()) {
    await call(`Card/${key}`, "set", { board, rank: at + 1, body });
  }
  return keys;
}

/** Returns a seeded generator of numbers from 0 to 1 (Park and Miller's). */
const generator = (seed) => () => (seed = (seed * 48_271) % 2_147_483_647) / 2_147_483_647;

test("every render of an endless list is the start of one snapshot, and never of an older one", async (context) => {
  const pageSize = 60;
  const board = "endless";
  const seed = Number(process.env.SEED ?? 1 + Math.floor(Math.random() * 1e9));
  context.diagnostic(`SEED=${seed}`);
  const random = generator(seed);
  const ranks = new Map(Array.from({ length: 1_300 }, (_, at) => [`e${at}`, random()]));
  const seeds = [...ranks];
  while (seeds.length > 0) {
    await Promise.all(seeds.splice(0, 50).map(([key, rank]) => call(`Card/${key}`, "set", { board, rank })));
  }
  const snapshot = () => [...ranks].sort(([, a], [, b]) => a - b).map(([key, rank]) => `${key}@${rank}`);
  // There is one writer, so these are all the states that the board ever had.
  const snapshots = [snapshot()];
  const write = async () => {
    const choice = random();
    const key = choice < 0.35 ? `n${snapshots.length}` : snapshots.at(-1)[Math.floor(random() ** 2 * ranks.size)].split("@")[0];
    // Squaring makes most changes concern the rows that are shown.
    const rank = random() ** 2;
    if (choice < 0.7) {
      ranks.set(key, rank);
      await call(`Card/${key}`, "set", { board, rank });
    } else {
      ranks.delete(key);
      await call(`Card/${key}`, "remove");
    }
    snapshots.push(snapshot());
  };

  const open = new Set();
  let mostOpen = 0;
  const page = await visit(context, { parameters: { board }, pageSize }, (socket, server) =>
    socket.onMessage((text) => {
      const { op, id } = JSON.parse(text);
      open[op === "stream" ? "add" : "delete"](id);
      mostOpen = Math.max(mostOpen, open.size);
      server.send(text);
    }),
  );
  await page.waitForFunction(() => latest()?.hasMore);
  let isLoading = true;
  const load = async () => {
    for (let size = 2 * pageSize; size <= 1_140; size += pageSize) {
      await page.evaluate(() => [1, 2, 3].forEach(() => document.querySelector("button").click()));
      await page.waitForFunction((size) => latest().rows.length >= size && !latest().loadingMore, size);
      // Every size must also see a change.
      const before = await page.evaluate(() => JSON.stringify(latest().rows));
      await page.waitForFunction((before) => JSON.stringify(latest().rows) !== before, before);
    }
  };
  const keepWriting = async () => {
    while (isLoading) {
      await write();
    }
  };
  await Promise.all([load().finally(() => (isLoading = false)), keepWriting()]);
  await write();
  const keys = snapshots.at(-1).map((row) => row.split("@")[0]);
  await lists(page, keys.slice(0, 1_140));
  while (await page.evaluate(() => latest().hasMore)) {
    const shown = await page.locator("li").count();
    await page.evaluate(() => latest().loadMore(500));
    await lists(page, keys.slice(0, shown + 500));
  }
  await lists(page, keys);
  await page.evaluate(() => latest().loadMore());

  const renders = await page.evaluate(() =>
    sdk.renders.filter(({ loading }) => !loading).map(({ rows, hasMore, error }) => [rows.map(({ key, rank }) => `${key}@${rank}`).join(), hasMore, error]),
  );
  let version = 0;
  let length = 0;
  for (const [at, [text, hasMore, error]] of renders.entries()) {
    const rows = text.split(",");
    const matches = (all) => all.length > rows.length === hasMore && rows.every((row, index) => row === all[index]);
    version = snapshots.findIndex((all, index) => index >= version && matches(all));
    assert.ok(version >= 0, `render ${at} matches no snapshot since that of the previous render`);
    assert.ok(rows.length >= length && error === undefined, `render ${at} has fewer rows, or an error`);
    length = rows.length;
  }
  context.diagnostic(`${renders.length} renders, ${snapshots.length} snapshots`);
  assert.deepEqual([open.size, mostOpen <= 2, await page.evaluate(() => latest().loadingMore)], [1, true, false]);
});

test("a slow extension keeps the list live, and does not undo a change", async (context) => {
  const [a, b, c, d] = await fill("slow", 4);
  let delayedId;
  let onDelayed;
  const delayed = new Promise((resolve) => (onDelayed = resolve));
  const page = await visit(context, { parameters: { board: "slow" }, pageSize: 2 }, (socket, server) => {
    socket.onMessage((text) => {
      const { id, value } = JSON.parse(text);
      delayedId ??= value?.listSize === 4 ? id : undefined;
      server.send(text);
    });
    // Only the first result of the first extension arrives, and only when the test sends it.
    server.onMessage((text) => (delayedId !== undefined && JSON.parse(text).id === delayedId ? onDelayed(() => socket.send(text)) : socket.send(text)));
  });
  await lists(page, [a, b]);
  await page.click("button");
  const deliver = await delayed;
  await call(`Card/${a}`, "remove");
  await lists(page, [b, c]);
  deliver();
  await lists(page, [b, c, d]);
  const renders = await page.evaluate(() => [...new Set(sdk.renders.map(({ rows, loadingMore }) => `${rows.map(({ rank }) => rank)} ${loadingMore}`))]);
  assert.deepEqual(renders, [" false", "1,2 false", "1,2 true", "2,3 true", "2,3,4 false"]);
});

test("a list of several MiB stays live after it has reached the limits", async (context) => {
  const keys = await fill("large", 16, 'x"1'.repeat(62_000) + " 12345678901234567890");
  const page = await visit(context, { parameters: { board: "large" }, pageSize: 12 });
  await lists(page, keys.slice(0, 12));
  for (const [count, reason] of [[20_000, "INVALID_ARGUMENT"], [4, "PAYLOAD_TOO_LARGE"]]) {
    await page.evaluate((count) => latest().loadMore(count), count);
    await page.waitForFunction((reason) => latest().error?.reason === reason && !latest().loadingMore, reason);
  }
  await call(`Card/${keys.shift()}`, "remove");
  await lists(page, keys.slice(0, 12));
  assert.equal(await page.evaluate(() => latest().error.reason), "PAYLOAD_TOO_LARGE");
  await page.evaluate(() => latest().loadMore(1));
  await lists(page, keys.slice(0, 13));
  assert.equal(await page.evaluate(() => latest().error), undefined);
});

test("a reconnection keeps the size of a list, and other parameters reset it", async (context) => {
  const red = await fill("red", 6);
  const blue = await fill("blue", 6);
  const sockets = [];
  const page = await visit(context, { parameters: { board: "red" }, pageSize: 2 }, (socket) => sockets.push(socket));
  await lists(page, red.slice(0, 2));
  await page.click("button");
  await lists(page, red.slice(0, 4));
  await sockets[0].close();
  await call(`Card/${red.shift()}`, "remove");
  await lists(page, red.slice(0, 4));
  assert.equal(sockets.length, 2);
  await page.evaluate(() => sdk.render(client, { parameters: { board: "blue" }, pageSize: 2 }));
  await lists(page, blue.slice(0, 2));
  const isMixed = ({ rows, parameters }) => rows.some(({ key }) => !key.startsWith(parameters.board));
  assert.deepEqual((await page.evaluate(() => sdk.renders.map(({ rows, parameters }) => ({ rows, parameters })))).filter(isMixed), []);
  await page.evaluate(() => sdk.render(client, { parameters: {} }));
  await page.waitForFunction(() => latest().error?.reason === "INVALID_ARGUMENT" && latest().rows.length === 0 && !latest().loading);
});

test("a protobuf query with list_size is a list too", async (context) => {
  const page = await visit(context, { type: "Note", query: "WatchAll", pageSize: 2 });
  await page.waitForFunction(() => latest()?.loading === false);
  for (const text of "abc") {
    await call(`Note/${text}`, "Write", { text });
  }
  await page.waitForFunction(() => latest().hasMore);
  await lists(page, ["a", "b"]);
  await page.click("button");
  await lists(page, ["a", "b", "c"]);
  assert.equal(await page.evaluate(() => latest().hasMore), false);
});

test("useLog drops deleted entries, and reports whether the actor exists", async (context) => {
  const page = await visit(context, { actor: { type: "Card", key: "log" } });
  await logs(page, " | false");
  for (const [value, shown] of [["a", "a"], ["b", "a,b"], ["c", "a,b,c"], ["d", "b,c,d"]]) {
    await call("Card/log", "note", value);
    await logs(page, `${shown} | true`);
  }
  await call("Card/log", "remove");
  await logs(page, " | false");
  await call("Card/log", "note", "e");
  await logs(page, "e | true");
});

test("useLog drops an entry that expires", async (context) => {
  const page = await visit(context, { actor: { type: "Flash", key: "log" } });
  await logs(page, " | false");
  await Promise.all([logs(page, "a | true"), call("Flash/log", "note", "a")]);
  await logs(page, " | true");
});

test("useLog works with a node that rejects the field deletions", async (context) => {
  await call("Card/old", "note", "a");
  // The node rejects an unknown field exactly as earlier releases reject this one.
  const relay = (socket, server) => socket.onMessage((text) => server.send(text.replace('"deletions"', '"unknown"')));
  const page = await visit(context, { actor: { type: "Card", key: "old" } }, relay);
  await logs(page, "a | undefined");
  await call("Card/old", "note", "b");
  await logs(page, "a,b | undefined");
});
