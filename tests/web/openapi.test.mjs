// The OpenAPI document, as a validator and a generator of clients take it.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";

import { Validator } from "@seriousme/openapi-schema-validator";
import generate, { astToString } from "openapi-typescript";

import { run, stage } from "./stage.mjs";

const { url, ok } = await stage();

test("the document is valid OpenAPI 3.1, with the comments of the proto", async () => {
  const document = await ok("GET /openapi.json");
  const validator = new Validator();
  assert.deepEqual([await validator.validate(document), validator.version], [{ valid: true }, "3.1"]);
  assert.equal(document.paths["/v1/shelves/{shelf}/books"].post.description, "Puts a book on the shelf.");
  const book = document.components.schemas["library.v1.Book"];
  assert.deepEqual([book.description, book.properties.title.description], ["Something to read.", "What stands on its back."]);
});

test("a client that is generated from it has the types, and calls", async () => {
  writeFileSync("build/openapi.ts", astToString(await generate(await ok("GET /openapi.json"))));
  await run("node_modules/.bin/tsc", ..."--strict --skipLibCheck --module nodenext --outDir build/client client.ts".split(" "));
  const { story } = await import("./build/client/client.js");
  assert.deepEqual(await story(url), [7, 6, "rooms/1/shelves/2", ["3", "4"], "B", { total: 2 }]);
});
