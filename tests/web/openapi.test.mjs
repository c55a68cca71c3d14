// Tests the OpenAPI document with a validator and a client generator.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { test } from "node:test";

import { defineActor } from "@callboard/sdk";
import { Validator } from "@seriousme/openapi-schema-validator";
import generate, { astToString } from "openapi-typescript";

import { Kiosk, Shop } from "./build/actors.js";
import { Requests } from "./requests.mjs";
import { run, setUp } from "./fixture.mjs";

const { url, ok, send, host } = await setUp();
const actions = {
  keep: (ctx, value) => (ctx.state = { value }),
  async *rows() {
    yield "row";
  },
};
await host({ actors: [Shop, defineActor({ type: "Box", initial: () => ({}), actions })], system: "shop" });
await host({ actors: [Kiosk], system: "shop" });
const shop = await ok("GET /openapi.json?system=shop");

test("the document is valid OpenAPI 3.1, with the comments of the proto", async () => {
  const document = await ok("GET /openapi.json");
  const validator = new Validator();
  assert.deepEqual([await validator.validate(document), validator.version], [{ valid: true }, "3.1"]);
  assert.equal(document.paths["/v1/shelves/{shelf}/books"].post.description, "Puts a book on the shelf.");
  const book = document.components.schemas["library.v1.Book"];
  assert.deepEqual([book.description, book.properties.title.description], ["Something to read.", "The title of the book."]);
});

test("a client that is generated from it has the types, and calls", async () => {
  writeFileSync("build/openapi.ts", astToString(await generate(await ok("GET /openapi.json"))));
  await run("node_modules/.bin/tsc", ..."--strict --skipLibCheck --module nodenext --outDir build/client client.ts".split(" "));
  const { story } = await import("./build/client/client.js");
  assert.deepEqual(await story(url), [7, 6, "rooms/1/shelves/2", ["3", "4"], "B", { total: 2 }]);
});

test("no two paths differ only in the names of their parameters, and each operation declares those of its path", async () => {
  assert.deepEqual(await new Validator().validate(structuredClone(shop)), { valid: true });
  const shapes = Object.keys(shop.paths).map((path) => path.replace(/\{.*?\}/g, "{}"));
  assert.deepEqual(shapes, [...new Set(shapes)]);
  assert.deepEqual(Object.keys(shop.paths["/shops/{shop}/places/{status}"]), ["get", "patch"]);
  for (const [path, item] of Object.entries(shop.paths)) {
    for (const { parameters } of Object.values(item)) {
      const declared = parameters.filter((one) => one.in === "path").map(({ name }) => `{${name}}`);
      assert.deepEqual(declared, path.match(/\{.*?\}/g) ?? []);
    }
  }
});

test("an operation lists every parameter", () => {
  const names = (operation, place) => operation.parameters.filter((one) => one.in === place).map(({ name }) => name);
  const place = ["postalCode", "addressLine1", "office", "floor"].map((name) => `place.${name}`);
  assert.deepEqual(names(shop.paths["/shops/{shop}/customers/{email}"].get, "query"), [
    ..."status page[size] page.number total serial weight photo size ids labels flags".split(" "),
    ..."wait due updateMask anything paid stamp".split(" "),
    ...place,
  ]);
  assert.deepEqual(names(shop.paths["/orders"].post, "header"), ["idempotency-key", "prefer", "callboard-timeout", "callboard-system"]);
  assert.ok(names(shop.paths["/count"].get, "header").includes("callboard-actor-key"));
});

test("a reply requires the fields that it always has, and a request requires none", () => {
  const required = (name) => shop.components.schemas[`shop.v1.${name}`].required;
  assert.deepEqual([required("Receipt"), required("Place")], [["title", "lines"], undefined]);
  assert.deepEqual(required("Place-Reply"), ["postalCode", "addressLine1"]);
});

test("every request that the document describes is accepted, and its reply fits the document", async () => {
  const requests = new Requests(shop);
  const seen = new Set();
  const isNew = (parameter) => seen.size < seen.add(JSON.stringify(parameter)).size;
  let count = 0;
  const check = async (method, { responses }, { target, headers, body }) => {
    count += 1;
    if ("idempotency-key" in headers) {
      headers["idempotency-key"] += count;
    }
    const response = await send(`${method.toUpperCase()} ${target}`, body, headers);
    const type = response.headers.get("content-type");
    const text = type === "text/event-stream" ? await response.body.cancel() : await response.text();
    const what = `${method} ${target} ${JSON.stringify(headers)} ${body}: ${response.status} ${text}`;
    assert.equal(response.status, headers.prefer ? 202 : 200, what);
    if (response.status === 200) {
      // The JSON Lines streams in this test have a single line, so they parse as JSON.
      const { schema } = responses[200].content[type];
      assert.ok(text === undefined || requests.allows(schema, JSON.parse(text)), what);
    }
  };
  for (const [template, item] of Object.entries(shop.paths)) {
    // Skip `Fail`, which always fails, the state routes, whose state may not exist yet, and ad-hoc queries, which need SQL.
    for (const [method, operation] of Object.entries(item).filter(([, { operationId }]) => !/_(Fail|state|run)$/.test(operationId))) {
      const derived = [...requests.of(template, operation, isNew)];
      while (derived.length > 0) {
        await Promise.all(derived.splice(0, 16).map((request) => check(method, operation, request)));
      }
    }
  }
  assert.ok(count > 1_000, `only ${count} requests were derived`);
});

test("a JSON actor has its declared schemas, and no path for an internal action", async () => {
  const schema = (json) => {
    const jsonSchema = { input: () => json, output: () => json };
    return { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }), jsonSchema } };
  };
  const part = { type: "object", properties: { parts: { type: "array", items: { $ref: "#/$defs/Part" } } } };
  const argument = schema({ $defs: { Part: part }, type: "array", items: { $ref: "#/$defs/Part" } });
  // This is the schema that Pydantic generates for a discriminated union.
  const discriminator = { propertyName: "kind", mapping: { gift: "#/$defs/Gift" } };
  const gift = { type: "object", properties: { kind: { const: "gift" } } };
  const state = schema({ $defs: { Gift: gift }, type: "object", oneOf: [{ $ref: "#/$defs/Gift" }], discriminator });
  const cart = defineActor({
    type: "Cart",
    initial: () => ({}),
    schemas: { state, actions: { add: { argument, reply: schema({ type: "integer" }) } } },
    perAction: { expire: { internal: true } },
    actions: { add: (_, parts) => parts.length, expire() {} },
  });
  await host({ actors: [cart], system: "carts" });
  const document = await ok("GET /openapi.json?system=carts");
  assert.deepEqual(await new Validator().validate(structuredClone(document)), { valid: true });
  const paths = Object.keys(document.paths).filter((path) => path.includes("Cart"));
  assert.deepEqual(paths.sort(), ["/v1/carts/Cart/{key}", "/v1/carts/Cart/{key}/:log", "/v1/carts/Cart/{key}/add"]);
  const types = astToString(await generate(document));
  assert.match(types, /"Cart-add-Argument": components\["schemas"\]\["Cart-add-Argument.Part"\]\[\];/);
  assert.match(types, /"Cart-add-Result": number;/);
  const { requestBody } = document.paths["/v1/carts/Cart/{key}/add"].post;
  assert.equal(requestBody.content["application/json"].schema.$ref, "#/components/schemas/Cart-add-Argument");
  assert.equal(requestBody.required, true);
  assert.deepEqual(document.components.schemas["Cart-State"].discriminator.mapping, { gift: "#/components/schemas/Cart-State.Gift" });
});
