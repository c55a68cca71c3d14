// Tests the HTTP/JSON field mapping. A request must set exactly the fields that it names, or be rejected with the
// cause.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Shop } from "./build/actors.js";
import { setUp } from "./fixture.mjs";

const { ok, answered, refused, send, host } = await setUp();
await host({ actors: [Shop] });
const ORDERS = "GET /shops/s/orders";
const packed = (name, value) => ({ "@type": `type.googleapis.com/google.protobuf.${name}`, value });

test("brackets in the query address a map or the next item of a list, and nothing else", async () => {
  const order = await ok(`${ORDERS}?page[size]=20&page.number=2&ids[]=1&ids[1]=2&ids=3&labels[a]=x&flags[7]=true`);
  assert.deepEqual([order["page[size]"], order["page.number"]], [20, 2]);
  assert.deepEqual([order.ids, order.labels, order.flags], [[1, 2, 3], { a: "x" }, { 7: true }]);
  for (const [query, why] of [
    ["status[ne]=paid", /status is not a map/],
    ["status[]=paid", /status is not a map/],
    ["place[postalCode]=1", /place is not a map/],
    ["place.postalCode[gt]=1", /postalCode is not a map/],
    ["page[size][gt]=1", /is not a map/],
    ["ids[ne]=1", /not the next item/],
    ["ids[1]=1&ids[0]=2", /not the next item/],
    ["labels=x", /labels\[KEY\]/],
    ["labels[a][ne]=x", /one pair of brackets/],
  ]) {
    await refused(400, why, `${ORDERS}?${query}`);
  }
});

test("a duplicate field is rejected under any of its names", async () => {
  for (const query of ["page_size=1&page[size]=2", "flags[1]=true&flags[01]=false", "wait=1s&wait.nanos=5", "wait.nanos=5&wait=1s"]) {
    await refused(400, /more than once/, `${ORDERS}?${query}`);
  }
  await refused(400, /twice/, "POST /shops/s/orders", { updateMask: "a", update_mask: "b" });
  await refused(400, /path and the query/, `${ORDERS}?shop=other`);
  assert.equal((await ok(`${ORDERS}?shop=s`)).shop, "s");
});

test("two fields of a oneof are refused, wherever each of them is given", async () => {
  for (const request of [
    [`${ORDERS}?email=a&number=0`],
    [`${ORDERS}?email=a&home.postalCode=1`],
    [`${ORDERS}?home.postalCode=1&email=a`],
    [`${ORDERS}?home.office=true&home.floor=2`],
    ["GET /shops/s/customers/a?number=7"],
    ["PUT /shops/s/customers/a", { number: 7 }],
    ["POST /shops/s/customers?number=7", { postalCode: "1" }],
  ]) {
    await refused(400, /belong to the oneof/, ...request);
  }
  assert.equal((await ok(`${ORDERS}?home.postalCode=1&home.floor=2&place.office=true`)).home.floor, 2);
});

test("a mask may name fields as the proto does, in the query, the body and the reply", async () => {
  const mask = "postalCode,address_line_1";
  assert.equal((await ok("PATCH /shops/s/places/1?update_mask=postal_code,address_line_1", {})).updateMask, mask);
  assert.equal((await ok("POST /shops/s/orders", { updateMask: "postalCode,addressLine1" })).updateMask, mask);
});

test("an Any has the same JSON in requests, replies and error details", async () => {
  const empty = { "@type": "type.googleapis.com/google.protobuf.Empty" };
  const details = [empty, packed("Struct", { a: 1 }), packed("Value", { a: 1 }), packed("Any", empty), packed("Duration", "2s")];
  for (const extra of [{}, ...details]) {
    for (const line of ["POST /shops/s/orders", "POST /shop.v1.Shop/Echo"]) {
      assert.deepEqual((await ok(line, { shop: "s", extra })).extra, extra);
    }
  }
  for (const extra of details) {
    assert.deepEqual((await answered(400, "POST /v1/default/Shop/s/Fail", { extra })).details.at(-1), extra);
  }
  const { type, debug } = (await answered(400, "POST /shop.v1.Shop/Fail", { shop: "s", extra: details[1] })).details.at(-1);
  assert.deepEqual([type, debug], ["google.protobuf.Struct", { a: 1 }]);
});

test("a whole number in a Struct gets no decimal point", async () => {
  const notes = '{"count":100,"more":[1,2.5]}';
  assert.equal(await (await send("POST /shops/s/notes", notes)).text(), `${notes}\n`);
  const reply = await send("POST /shop.v1.Shop/Echo", `{"shop": "s", "notes": ${notes}}`);
  assert.ok((await reply.text()).includes(notes));
});

test("a response_body has the JSON form of its field, also if the field is unset", async () => {
  for (const [field, unset, query, set] of [
    ["place", { postalCode: "", addressLine1: "" }, "place.floor=2", { postalCode: "", addressLine1: "", floor: 2 }],
    ["due", null, "due=2027-01-01T00:00:00Z", "2027-01-01T00:00:00Z"],
    ["paid", null, "paid=false", false],
    ["number", null, "number=0", 0],
    ["total", "0", "total=5", "5"],
    ["labels", {}, "labels[a]=b", { a: "b" }],
    ["list", [], "list.values=a", ["a"]],
  ]) {
    assert.deepEqual([await ok(`GET /shops/s/reply/${field}`), await ok(`GET /shops/s/reply/${field}?${query}`)], [unset, set]);
  }
  assert.equal(await (await send("GET /shops/s/repeat")).text(), '{"result":null}\n');
});

test("a ** gets the path as it was sent, and a final slash never widens a DELETE", async () => {
  for (const path of ["a/b/", "a//b", "/a", "a//", "a%2Fb%2fc", ""]) {
    assert.equal((await ok(`GET /shops/s/files/${path}`)).status, path);
  }
  assert.equal((await ok("GET /shops/s/files/index/")).status ?? "", "", "a more specific rule still applies");
  await ok("GET /shops/s/orders?shop=");
  await refused(404, /ends with a slash/, "DELETE /shops/s/orders/");
  await answered(404, "GET /shops/s//orders");
  await ok(`${ORDERS}/`);
});

test("the reply has the media type that Accept prefers", async () => {
  const JSON_TYPE = "application/json";
  const LINES = "application/x-ndjson";
  const EVENTS = "text/event-stream";
  for (const [accept, unary, streaming] of [
    ["*/*", JSON_TYPE, LINES],
    [`${JSON_TYPE}, ${EVENTS}`, JSON_TYPE, EVENTS],
    [`${EVENTS}, ${JSON_TYPE}`, EVENTS, EVENTS],
    [`${EVENTS} ; Q=0.5, ${JSON_TYPE};q=0.9, ${LINES};q=0.6`, JSON_TYPE, LINES],
    [`${EVENTS};q=0.1, */*`, JSON_TYPE, LINES],
    [`${EVENTS};q=0, */*;q=0.1`, JSON_TYPE, LINES],
    ["*/*, TEXT/Event-Stream", EVENTS, EVENTS],
    ["text/*", EVENTS, EVENTS],
    [`text/html;note="a,${EVENTS};b", application/*`, JSON_TYPE, LINES],
  ]) {
    const lines = ["POST /v1/default/Counter/a/about", ORDERS, "POST /v1/default/Counter/a/rows", "GET /shops/s/repeat"];
    const responses = await Promise.all(lines.map((line) => send(line, undefined, { accept })));
    await Promise.all(responses.map((response) => response.text()));
    const types = responses.map(({ status, headers }) => status === 200 && headers.get("content-type"));
    assert.deepEqual(types, [unary, unary, streaming, streaming], accept);
  }
  await ok(ORDERS, undefined, { accept: "text/html" });
  await refused(406, /Accept header allows none/, ORDERS, undefined, { accept: `${JSON_TYPE};q=0` });
});
