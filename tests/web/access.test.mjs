// Tests that authentication and authorization apply to every protocol.
import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { after, test } from "node:test";

import { events, run, setUp } from "./fixture.mjs";

const ADMIN = "the-key-of-the-admin-of-this-test";
const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
const keys = [{ ...publicKey.export({ format: "jwk" }), kid: "k", alg: "RS256" }];
const issuer = createServer((_, response) => response.end(JSON.stringify({ keys })));
await once(issuer.listen(0, "127.0.0.1"), "listening");
after(() => issuer.close());
const iss = `http://127.0.0.1:${issuer.address().port}`;
await run("callboard", "certs", "build/certs", "--host", "127.0.0.1");
const secure = await setUp(
  { CALLBOARD__LISTEN__TLS_CERT: "build/certs/server.pem", CALLBOARD__LISTEN__TLS_KEY: "build/certs/server.key" },
  { ca: "build/certs/ca.pem" },
);
const { address, ok, answered, refused, send } = await setUp(
  {
    CALLBOARD__ACCESS__REQUIRED: "true",
    CALLBOARD__ACCESS__ADMIN_KEY: ADMIN,
    CALLBOARD__ACCESS__JWT_ISSUER: iss,
    CALLBOARD__ACCESS__JWT_KEYS: `${iss}/keys`,
    CALLBOARD__ACCESS__JWT_AUDIENCE: "callboard",
    CALLBOARD__LISTEN__CORS_ORIGINS: "https://Shop.example/",
  },
  { token: ADMIN },
);
const callboard = (line) => run("callboard", "--server", address, "--token", ADMIN, "-q", "-o", "name", ...line.split(" "));
const key = async (line) => ({ authorization: `Bearer ${(await callboard(`keys create ${line}`)).trim()}` });

const CALLS = [
  ["POST /v1/default/Shelf/s/List"],
  ["GET /v1/shelves/s/books"],
  ["DELETE /v1/shelves/s/books"],
  ["POST /library.v1.Shelf/List", { shelf: "s" }],
  ["POST /v1/default/Counter/s/add"],
  ["GET /v1/default/Counter/s"],
  ["GET /v1/channels/news"],
  ["POST /v1/channels/news"],
];

test("unauthenticated callers and callers of another system are denied, and cannot tell what exists", async () => {
  const other = await key("other --role caller --system other");
  for (const [line, body] of [...CALLS, ["GET /openapi.json"], ["GET /v1/default/None/s"], ["POST /no.Such/Method", {}]]) {
    await answered(401, line, body);
    await answered(401, line, body, { authorization: "Bearer cb_wrong" });
    await answered(403, line, body, other);
  }
  assert.doesNotMatch(await run("grpcurl", "-plaintext", "-H", `authorization: ${other.authorization}`, address, "list"), /Shelf/);
});

test("a key rule applies wherever the request has the key, and reading state needs the viewer role", async () => {
  const ann = await key("ann --role caller --on Shelf/ann-*");
  for (const [line, body] of CALLS) {
    await answered(403, line, body, { ...ann, "callboard-actor-key": "ann-1" });
  }
  await ok("POST /v1/shelves/ann-1/books", { title: "A" }, ann);
  await ok("POST /library.v1.Shelf/List", { shelf: "ann-1" }, ann);
  await refused(403, /viewer/, "GET /v1/default/Shelf/ann-1", undefined, ann);
  await ok("GET /v1/default/Shelf/ann-1", undefined, await key("support --role viewer"));
});

test("a subscription to several channels needs permission for each of them", async () => {
  const bidder = await key("bidder --role caller --on #lot-*");
  await refused(403, /secret/, "GET /v1/channels?channel=lot-1&channel=secret", undefined, bidder);
  const received = events(await send("GET /v1/channels?channel=lot-1&channel=lot-2", undefined, bidder));
  assert.equal((await received.next()).value.event, "subscribed");
  await received.return();
});

test("a subscriber whose key is revoked gets an error and no more messages", async () => {
  const received = events(await send("GET /v1/channels/news", undefined, await key("web --role caller")));
  await received.next();
  await callboard("keys revoke web");
  const { event, data } = (await received.next()).value;
  assert.deepEqual([event, data.code, (await received.next()).done], ["error", 16, true]);
});

test("EventSource may have a token in its URL, but no key", async () => {
  const parts = [{ alg: "RS256", kid: "k" }, { iss, aud: "callboard", sub: "ben", exp: Math.floor(Date.now() / 1_000) + 3_600 }];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  const token = `${signed}.${sign("sha256", Buffer.from(signed), privateKey).toString("base64url")}`;
  await callboard("access allow jwt:ben caller #news");
  const accept = { accept: "text/event-stream" };
  const received = events(await send(`GET /v1/channels/news?access_token=${token}`, undefined, accept));
  assert.equal((await received.next()).value.event, "subscribed");
  await received.return();
  await refused(400, /URLs are often logged/, `GET /v1/channels/news?access_token=${ADMIN}`, undefined, accept);
  await refused(401, /accepted only with `Accept: text\/event-stream`/, `GET /v1/channels/news?access_token=${token}`);
});

test("allowed origins can send a preflight without a key, and can read authentication errors", async () => {
  const origin = "https://shop.example";
  const asking = { "access-control-request-method": "PUT", "access-control-request-headers": "authorization" };
  const allowed = await send("OPTIONS /v1/shelves/s/books/A", undefined, { origin, ...asking });
  assert.deepEqual([allowed.ok, allowed.headers.get("access-control-allow-headers")], [true, "authorization"]);
  const unknown = await send("GET /v1/shelves/s/books", undefined, { origin });
  assert.deepEqual([unknown.status, unknown.headers.get("access-control-allow-origin")], [401, origin]);
  for (const other of ["http://shop.example", "https://shop.example:8443", "http://localhost:5173"]) {
    await refused(403, /cors_origins/, "OPTIONS /v1/shelves/s/books/A", undefined, { origin: other, ...asking });
  }
});

test("HTTP/1.1 and HTTP/2 both work over TLS", async () => {
  for (const version of ["1.1", "2"]) {
    const flags = ["-sS", "--noproxy", "*", "--cacert", "build/certs/ca.pem", `--http${version}`, "-w", "%{http_version}"];
    assert.equal(await run("curl", ...flags, `${secure.url}/v1/shelves/s/books`), `[]\n${version}`);
  }
});
