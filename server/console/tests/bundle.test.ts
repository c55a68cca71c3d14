// Checks the built files in dist/. They are committed, so that a cargo build does not need Node.js.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { gzipSync } from "node:zlib";

import { folder, Node, run, siteOf } from "./harness.js";

const FILES = ["app.css", "app.js", "index.html"];
const GZIP_BYTES_MAX = 108_000;
const committed = (name: string): Buffer => readFileSync(join("dist", name));

test("dist/ matches a fresh build of the source", async () => {
  const built = folder();
  await run("node_modules/.bin/vite", "build", "--logLevel", "warn", "--outDir", built, "--emptyOutDir");
  assert.deepEqual([readdirSync(built).sort(), readdirSync("dist").sort()], [FILES, FILES]);
  for (const name of FILES) {
    assert.ok(readFileSync(join(built, name)).equals(committed(name)), `dist/${name} is old: run tests/scripts/console.sh build`);
  }
});

test("the bundle is at most 108 kB after gzip", (context) => {
  const bytes = FILES.reduce((sum, name) => sum + gzipSync(committed(name), { level: 9 }).length, 0);
  context.diagnostic(`${bytes} bytes`);
  assert.ok(bytes <= GZIP_BYTES_MAX, `${bytes} bytes`);
});

test("the node serves the files in dist/", async () => {
  const site = await siteOf(await Node.start());
  for (const name of FILES) {
    const response = await fetch(`${site}/console/${name.replace("index.html", "")}`);
    assert.ok(Buffer.from(await response.arrayBuffer()).equals(committed(name)), `the binary has another ${name}: build it again`);
  }
});
