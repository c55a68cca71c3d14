/** Tests TLS and authentication for clients and hosts. */
import assert from "node:assert/strict";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { inspect } from "node:util";

import { create } from "@bufbuild/protobuf";

import type { CallboardError, Client, ServeOptions } from "@callboard/sdk";
import { Code, connect, defineActor, jsonAction, serve } from "@callboard/sdk";
import type { InvokeStreamRequest, InvokeStreamResponse } from "#sdk/gen/callboard/gateway/v1/gateway_pb";
import { InvokeStreamResponseSchema } from "#sdk/gen/callboard/gateway/v1/gateway_pb";
import { ChannelFactory } from "#sdk/wire/channel-factory";
import { certify, folder, serverTls } from "./support/certificates.js";
import type { AuthOptions, FakeNode, Peer } from "./support/fake-node.js";
import { reply, runOf } from "./support/frames.js";
import { startProxy } from "./support/proxy.js";
import { hosts, serveQuietly, startNode } from "./support/hosted.js";
import { setVariables } from "./support/variables.js";

const echo = { type: "Echo", actions: { say: jsonAction<string, string>("say") } };
const who = defineActor({
  type: "Who",
  initial: () => ({}),
  actions: { asks: (ctx) => ({ principal: ctx.principal ?? null, metadata: ctx.metadata }) },
});

const authority = certify("authority");
const ofNode = certify("node", authority);
const ca = authority.cert;

const clients: Client[] = [];
after(() => clients.forEach((client) => client.close()));

function answer(batch: InvokeStreamRequest): InvokeStreamResponse {
  const replies = batch.calls.map(({ streamId, call }) => {
    const value = call?.argument.case === "payload" ? { reply: call.argument } : {};
    return { streamId, outcome: { case: "response" as const, value } };
  });
  return create(InvokeStreamResponseSchema, { replies });
}

/** Starts a node that uses TLS and records its callers. Also returns its address. */
async function start(auth: AuthOptions = {}): Promise<{ node: FakeNode; server: string; peers: Peer[] }> {
  const peers: Peer[] = [];
  const refuses = (peer: Peer): number | undefined => {
    peers.push(peer);
    return auth.refuses?.(peer);
  };
  const node = await startNode(answer, { credentials: serverTls(ofNode), ...auth, refuses });
  return { node, server: `https://${node.address}`, peers };
}

function client(options: Parameters<typeof connect>[0]): Client {
  const opened = connect(options);
  clients.push(opened);
  return opened;
}

const say = (from: Client, text = "hello"): Promise<string> => from.ref(echo, "k").say(text, { timeout: "2m" });

test("a host serves all nodes of a cluster with TLS and authentication, and actors see the principal", async () => {
  const [one, two] = [await start(), await start()];
  const serving = serveQuietly({ actors: [who], server: one.server, ca, token: "of-the-host" });
  const first = await one.node.session();
  await first.accept(1n, one.node, two.node);
  hosts.push(await serving);
  const second = await two.node.session();
  await second.accept(2n, one.node, two.node);
  assert.equal(two.peers[0]?.authorization, "Bearer of-the-host");
  const run = (principal: string) => {
    const asked = runOf("Who", "w", [[1n, "asks"]]);
    assert.ok(asked.case === "run" && asked.value.turns[0] !== undefined);
    asked.value.turns[0].metadata = { tenant: "t", "callboard-principal": principal };
    return asked;
  };
  second.send(run("key:web"));
  assert.deepEqual(reply(await second.next("result")), { principal: "key:web", metadata: { tenant: "t" } });
  first.send(run("anonymous"));
  assert.deepEqual(reply(await first.next("result")), { principal: null, metadata: { tenant: "t" } });
});

test("stream and unary calls authenticate by token or certificate", async () => {
  const { server, peers } = await start({ credentials: serverTls(ofNode, authority) });
  const identity = certify("cart", authority);
  let tokens = 0;
  const token = async (): Promise<string> => `token-${(tokens += 1)}`;
  for (const transport of ["stream", "unary"] as const) {
    const from = client({ server, ca, ...identity, token, transport });
    assert.equal(await say(from), "hello");
    assert.equal(await say(from), "hello");
  }
  assert.deepEqual(
    peers,
    ["token-1", "token-2", "token-3"].map((name) => ({ authorization: `Bearer ${name}`, certificate: "cart" })),
    "a function is asked for each stream and each call without one",
  );
});

test("all connection options can come from the environment", async (t) => {
  const { node, peers } = await start();
  setVariables(t, { CALLBOARD_SERVER: node.address, CALLBOARD_CA: ca, CALLBOARD_TOKEN: "Bearer of-the-environment\r\n" });
  assert.equal(await say(client(undefined)), "hello");
  assert.throws(() => new ChannelFactory({ ca: "missing.pem" }), /missing\.pem \(set by ca\) .*no such file/);
  process.env["CALLBOARD_CA"] = "missing.pem";
  assert.throws(() => new ChannelFactory({}), /missing\.pem \(set by CALLBOARD_CA\)/);
  assert.equal(peers[0]?.authorization, "Bearer of-the-environment");
});

test("a rejected call returns the auth error and is not retried", async () => {
  for (const reason of ["UNAUTHENTICATED", "PERMISSION_DENIED"] as const) {
    const code = Code[reason];
    const { server, peers } = await start({ refuses: () => code });
    for (const transport of ["stream", "unary"] as const) {
      const refused = say(client({ server, ca, token: "wrong", transport }));
      await assert.rejects(refused, { code, reason, message: "The key is not known; nothing was run.", retry: "never" });
    }
    assert.equal(peers.length, 2);
  }
});

test("a rejected host fails at start-up, but keeps retrying if it was connected before", async () => {
  let isKnown = false;
  const lines: string[] = [];
  const { node, server } = await start({ refuses: () => (isKnown ? undefined : Code.UNAUTHENTICATED) });
  let refusedAgain: () => void = () => undefined;
  const logged = new Promise<void>((resolve) => (refusedAgain = resolve));
  const options: ServeOptions = {
    actors: [who],
    handleSignals: false,
    server,
    ca,
    token: "of-the-host",
    logger: {
      log(_level, message, fields) {
        lines.push(`${message} ${inspect(fields)}`);
        if (/The key is not known/.test(String(fields["reason"]))) {
          refusedAgain();
        }
      },
    },
  };
  await assert.rejects(serve(options), { reason: "UNAUTHENTICATED", message: /^The key is not known/ });
  isKnown = true;
  const serving = serve(options);
  const session = await node.session();
  await session.accept();
  const host = await serving;
  hosts.push(host);
  isKnown = false;
  session.end();
  await logged;
  isKnown = true;
  await (await node.session()).accept();
  assert.ok(!lines.join("\n").includes("of-the-host"));
});

test("pending calls survive the expiry of a token that is renewed", async () => {
  const ended = new Set<string>();
  const { node, server } = await start({
    refuses: ({ authorization = "" }) => (ended.has(authorization) ? Code.UNAUTHENTICATED : undefined),
  });
  let day = 1;
  const from = client({ server, ca, token: () => `day-${day}` });
  assert.equal(await say(from), "hello");
  ended.add("Bearer day-1");
  day = 2;
  const waiting = say(from, "still here");
  node.sendAway();
  assert.equal(await waiting, "still here");
});

test("certificates that were renewed on disk are used from the next connection on", async () => {
  const mine = join(folder, "mine.pem");
  copyFileSync(ca, mine);
  const { node } = await start();
  const proxy = await startProxy(node.address);
  const all = (["stream", "unary"] as const).map((transport) => client({ server: `https://${proxy.address}`, ca: mine, transport }));
  assert.deepEqual(await Promise.all(all.map((from) => say(from))), ["hello", "hello"]);
  proxy.backend = undefined;
  node.sendAway();
  await node.leave();
  const next = certify("next-authority");
  copyFileSync(next.cert, mine);
  proxy.backend = (await start({ credentials: serverTls(certify("next-node", next)) })).node.address;
  assert.deepEqual(await Promise.all(all.map((from) => say(from))), ["hello", "hello"]);
});

test("files and tokens tolerate copy-and-paste artifacts", async () => {
  const { server, peers } = await start();
  const pasted = join(folder, "pasted.pem");
  const [first, second] = [ca, certify("other-authority").cert].map((path) => readFileSync(path, "utf8").replaceAll("\n", "\r\n"));
  writeFileSync(pasted, `\uFEFFother:\r\n${second}\r\n  ours, until May:\r\n${first}`);
  for (const token of [" abc.def\n", "Bearer abc.def", "bearer  abc.def\r\n"]) {
    assert.equal(await say(client({ server, ca: pasted, token })), "hello");
  }
  assert.deepEqual(new Set(peers.map(({ authorization }) => authorization)), new Set(["Bearer abc.def"]));
});

test("invalid certificate files are rejected by name, without revealing the key", () => {
  const empty = join(folder, "empty.pem");
  const key = readFileSync(ofNode.certKey, "utf8");
  writeFileSync(empty, "");
  const server = "https://127.0.0.1:1";
  const refused = (options: Omit<ServeOptions, "actors">, message: RegExp): void => {
    assert.throws(
      () => connect({ server, ...options }),
      (error: Error) => message.test(error.message) && !inspect(error).includes(key.slice(30, 60)),
    );
  };
  refused({ ca: empty }, /empty\.pem \(set by ca\) .*no certificate/);
  refused({ ca: folder }, /\(set by ca\) .*directory/);
  refused({ ca: ofNode.certKey }, /node\.key \(set by ca\) .*no certificate/);
  refused({ cert: ofNode.cert }, /needs its key/);
  refused({ server: "127.0.0.1:1", certKey: ofNode.certKey }, /needs its key/);
  refused({ cert: ofNode.cert, certKey: ofNode.cert }, /node\.pem \(set by certKey\) .*no private key/);
  refused({ cert: ofNode.cert, certKey: authority.certKey }, /authority\.key \(certKey\) cannot be used together/);
  refused({ cert: ofNode.cert, certKey: key }, /^certKey must be the path of a file/);
});

test("a token that is not a valid header value is rejected without revealing it", async () => {
  for (const token of ["sesame\nopen", "sesame\u0007", "sésame", 17 as unknown as string]) {
    const isSilent = (error: Error): boolean => /^token is not a valid token/.test(error.message) && !/s.same/.test(inspect(error));
    assert.throws(() => connect({ token }), isSilent);
  }
  const { server } = await start();
  const refused = say(client({ server, ca, token: () => "sesame\nopen" }));
  await assert.rejects(refused, (error: CallboardError) => error.reason === "UNAUTHENTICATED" && !/sesame/.test(inspect(error)));
  assert.ok(!inspect(client({ token: "sesame" }), { depth: 9, showHidden: true }).includes("sesame"));
});

test("a token is sent unencrypted only to loopback or to an explicit http:// address", async () => {
  const node = await startNode(answer);
  assert.equal(await say(client({ server: node.address, token: "t" })), "hello");
  assert.throws(() => new ChannelFactory({ server: "callboard.example:7070", token: "t" }), /Prefix the address with https:/);
  assert.throws(() => new ChannelFactory({ server: "127.0.0.1:1", token: "t" }).open("callboard.example:7070"), /with https:/);
  new ChannelFactory({ server: "http://callboard.example:7070", token: "t" });
  new ChannelFactory({ server: "callboard.example:7070", token: "t", ca });
});

test("a TLS mismatch or an untrusted certificate is reported with advice", async () => {
  const [{ node, server }, asking] = [await start(), await start({ credentials: serverTls(ofNode, authority) })];
  const plain = await startNode(answer);
  const cases = [
    [{ server: node.address }, /prefix its address with https:/],
    [{ server: `https://${plain.address}`, ca }, /prefix its address with http:/],
    [{ server }, /set ca, or CALLBOARD_CA/],
    [{ server: asking.server, ca }, /set cert and certKey/],
  ] as const;
  for (const [options, message] of cases) {
    const ask = (): Promise<string> => client(options).ref(echo, "k").say("hello", { retry: false, timeout: "2m" });
    // Retry if the machine stalled for the whole connection timeout, because that result proves nothing about the node.
    const refused = ask().catch((error: Error) => (/before the deadline/.test(error.message) ? ask() : Promise.reject(error)));
    await assert.rejects(refused, { reason: "CONNECTION_LOST", message });
  }
});

test("a node that is addressed by IP needs a certificate for that address", async () => {
  const { server } = await start({ credentials: serverTls(certify("named-node", authority, "DNS:localhost")) });
  assert.equal(await say(client({ server: server.replace("127.0.0.1", "localhost"), ca })), "hello");
  const refused = client({ server, ca }).ref(echo, "k").say("hello", { retry: false, timeout: "2m" });
  await assert.rejects(refused, { reason: "CONNECTION_LOST", message: /127\.0\.0\.1 is not in the cert's list/ });
});

test("a mix of TLS and plaintext addresses is rejected", () => {
  assert.throws(() => new ChannelFactory({ server: "https://a:1,http://b:1" }), /https:\/\/a:1, http:\/\/b:1/);
  assert.throws(() => new ChannelFactory({ server: ["https://a:1", "b:1"] }), /Some of these addresses are encrypted/);
  assert.deepEqual(new ChannelFactory({ server: "HTTPS://a:1/,b:1", ca }).addresses, ["a:1", "b:1"]);
});
