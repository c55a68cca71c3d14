// Tests calls from pages in Chromium that have a different origin from the node.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { after, test } from "node:test";

import { chromium } from "playwright-core";

import { Incrementor } from "./build/incrementor.js";
import { run, setUp } from "./fixture.mjs";

const { address, url, host, ok } = await setUp();
const [, shown] = /```html\n(.*?)```/s.exec(readFileSync("../../docs/tutorial.md", "utf8"));
const files = { "/tutorial": shown.replaceAll("127.0.0.1:7070", address), "/page.js": readFileSync("build/page.js") };
const site = createServer(({ url }, response) => {
  response.setHeader("content-type", url.endsWith(".js") ? "text/javascript" : "text/html").end(files[url] ?? "");
});
await once(site.listen(0, "127.0.0.1"), "listening");
const executablePath = (await run("which", "chromium")).trim();
const args = ["--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"];
const browser = await chromium.launch({ executablePath, args });
after(async () => {
  await browser.close();
  site.close();
});

async function visit(path, page) {
  page.setDefaultTimeout(180_000);
  await page.goto(`http://127.0.0.1:${site.address().port}${path}`);
  return page;
}

const blank = await visit("/", await browser.newPage());

for (const [name, transport, options] of [
  ["Connect in JSON", "createConnectTransport", { useHttpGet: true }],
  ["Connect in binary", "createConnectTransport", { useBinaryFormat: true }],
  ["gRPC-Web", "createGrpcWebTransport", {}],
]) {
  test(`a page calls, fails and reads a stream over ${name}`, async () => {
    const story = async ([shelf, transport, options]) => {
      const tools = await import("/page.js");
      const client = tools.createClient(tools.Shelf, tools[transport](options));
      const seen = [];
      await client.add(
        { shelf, book: { title: "A" } },
        {
          headers: { "x-reader": "ann" },
          onHeader: (headers) => seen.push(headers.get("x-librarian")),
          onTrailer: (trailers) => seen.push(trailers.get("x-stamp")),
        },
      );
      await client.add({ shelf, book: { title: "B", pageCount: 7 } });
      const error = await client.add({ shelf, book: { title: "B" } }).catch((error) => error);
      seen.push(error.code, error.findDetails(tools.BookSchema)[0].pageCount);
      for await (const { title } of client.clear({ shelf })) {
        seen.push(title);
      }
      return [...seen, (await client.list({ shelf })).books];
    };
    assert.deepEqual(await blank.evaluate(story, [name, transport, { baseUrl: url, ...options }]), ["ann", "red", 6, 7, "A", "B", []]);
  });
}

test("Callboard's own services speak gRPC-Web", async () => {
  const story = async (baseUrl) => {
    const tools = await import("/page.js");
    const gateway = tools.createClient(tools.GatewayService, tools.createGrpcWebTransport({ baseUrl }));
    const argument = { case: "jsonText", value: '{"amount": 2}' };
    return (await gateway.invoke({ actor: { type: "Counter", key: "a" }, action: "add", argument })).reply.value;
  };
  assert.equal(await blank.evaluate(story, url), '{"total":2}');
});

test("EventSource reads a streaming action once", async () => {
  await ok("POST /v1/shelves/events/books", { title: "A" });
  const story = (url) =>
    new Promise((resolve) => {
      const source = new EventSource(`${url}/v1/default/Shelf/events/Browse`);
      const seen = [];
      source.onmessage = ({ data }) => seen.push(JSON.parse(data).title) > 1 && resolve(seen);
      source.onerror = () => source.readyState === EventSource.CLOSED && resolve(seen);
    });
  assert.deepEqual(await blank.evaluate(story, url), ["A"]);
});

test("a page follows more channels than it may open connections, and can still call", async () => {
  const story = (url) =>
    new Promise((resolve) => {
      const query = new URLSearchParams([..."abcdefgh"].map((name) => ["channel", name]));
      const source = new EventSource(`${url}/v1/channels?${query}`);
      source.addEventListener("subscribed", () => fetch(`${url}/v1/channels/h`, { method: "POST", body: "7" }));
      source.onmessage = ({ data }) => {
        source.close();
        resolve(JSON.parse(data));
      };
    });
  assert.deepEqual(await blank.evaluate(story, url), { channel: "h", message: 7 });
});

test("the tutorial's page adds, and another tab receives the update", async () => {
  await host({ actors: [Incrementor] });
  const listener = await browser.newPage();
  await Promise.all([visit("/tutorial", listener), listener.waitForResponse(/channels/)]);
  await (await visit("/tutorial", blank)).click("button");
  assert.equal(await listener.textContent("output:not(:empty)"), "1");
});
