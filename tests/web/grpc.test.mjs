// Tests a user-defined service with a gRPC client that has no proto files and relies on server reflection.
import assert from "node:assert/strict";
import { test } from "node:test";

import { run, setUp, titles } from "./fixture.mjs";

const { address, send } = await setUp();
const grpcurl = (...words) => run("grpcurl", "-plaintext", ...words);
const call = (method, request, ...flags) => grpcurl(...flags, "-d", JSON.stringify(request), address, method);

test("reflection lists and describes the service, in both its versions", async () => {
  assert.match(await grpcurl(address, "list"), /GatewayService\n.*library\.v1\.Shelf\n/s);
  assert.match(await grpcurl(address, "describe", "library.v1.Shelf.Add"), /Puts a book on the shelf.*google\.api\.http/s);
  assert.match(await grpcurl(address, "describe", "library.v1.Book"), /int32 page_count = 2/);
  for (const version of ["v1", "v1alpha"]) {
    const listed = await call(`grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`, { listServices: "" });
    assert.match(listed, /library\.v1\.Shelf/);
  }
  assert.doesNotMatch(await grpcurl("-H", "callboard-system: other", address, "list"), /Shelf/);
});

test("the key is the marked field, or else the header", async () => {
  await call("library.v1.Shelf/Add", { shelf: "a", book: { title: "A" } }, "-H", "callboard-actor-key: b");
  const added = await call("library.v1.Shelf/Add", { book: { title: "B" } }, "-H", "callboard-actor-key: a");
  assert.deepEqual(titles(JSON.parse(added).books), ["A", "B"]);
  assert.match(await call("library.v1.Shelf/Clear", { shelf: "a" }), /"A"\s*\}\s*\{\s*"title": "B"/);
});

test("a retry is deduplicated regardless of the order of map entries", async () => {
  const book = { title: "A", notes: Object.fromEntries([..."abcdefghij"].map((name) => [name, name])) };
  for (let attempt = 0; attempt < 3; attempt += 1) {
    const added = await call("library.v1.Shelf/Add", { shelf: "again", book }, "-H", "idempotency-key: order-1");
    assert.deepEqual(JSON.parse(added).books, [book]);
  }
});

test("metadata goes both ways, and an error has its details", async () => {
  const add = () => call("library.v1.Shelf/Add", { shelf: "m", book: { title: "A" } }, "-v", "-H", "x-reader: ann");
  assert.match(await add(), /headers received:.*x-librarian: ann.*trailers received:\nx-stamp: red/s);
  await assert.rejects(add(), /AlreadyExists.*HAVE_IT.*library\.v1\.Book.*"title": "A"/s);
});

test("gRPC-Web accepts base64, and reports malformed messages and unknown methods", async () => {
  const type = "application/grpc-web-text";
  const ask = async (method, ...message) => {
    const body = Buffer.from([0, 0, 0, 0, message.length, ...message]).toString("base64");
    const text = await (await send(`POST /library.v1.${method}`, body, { "content-type": type, accept: type })).text();
    return text.split(/=+/).map((part) => atob(part)).join("");
  };
  assert.match(await ask("Shelf/Echo", 10, 2, ...Buffer.from("hi")), /hi.*grpc-status: ?0/s);
  assert.match(await ask("Shelf/Echo", 10, 99), /grpc-status: ?3/);
  assert.match(await ask("Shelf/Burn"), /grpc-status: ?12/);
  assert.match(await ask("Cellar/Echo"), /grpc-status: ?12/);
});
