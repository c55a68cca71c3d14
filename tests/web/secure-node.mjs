// Starts a node that requires tokens and can be restarted, with a token issuer and a host.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after } from "node:test";

import { serve, silentLogger } from "@callboard/sdk";

import { Item, Lot, Narrow } from "./build/lots.js";
import { run } from "./fixture.mjs";

export const ADMIN = "the-key-of-the-admin-of-this-test";
/** The node accepts a token for this long after its `exp` claim. */
const LEEWAY_S = 30;

async function startIssuer() {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const header = { kid: "k", alg: "RS256" };
  const keys = [{ ...publicKey.export({ format: "jwk" }), ...header }];
  const server = createServer((_, response) => response.end(JSON.stringify({ keys })));
  await once(server.listen(0, "127.0.0.1"), "listening");
  after(() => server.close());
  const iss = `http://127.0.0.1:${server.address().port}`;
  const tokenFor = (sub, seconds = 3_600) => {
    const claims = { iss, sub, aud: "callboard", exp: Math.ceil(Date.now() / 1_000) + seconds - LEEWAY_S };
    const text = [header, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return `${text}.${sign("sha256", Buffer.from(text), privateKey).toString("base64url")}`;
  };
  return { iss, tokenFor };
}

/** Each user may use all channels, and the items whose keys begin with the user's name and a colon. */
export async function startSecureNode(origin) {
  const { iss, tokenFor } = await startIssuer();
  const data = mkdtempSync(join(tmpdir(), "callboard-web-"));
  const env = {
    ...process.env,
    CALLBOARD__ACCESS__REQUIRED: "true",
    CALLBOARD__ACCESS__ADMIN_KEY: ADMIN,
    CALLBOARD__ACCESS__JWT_ISSUER: iss,
    CALLBOARD__ACCESS__JWT_KEYS: `${iss}/keys`,
    CALLBOARD__ACCESS__JWT_AUDIENCE: "callboard",
    CALLBOARD__LISTEN__CORS_ORIGINS: origin,
    CALLBOARD__LOG__FILTER: "warn",
  };
  let [address, node] = ["127.0.0.1:0"];
  const start = async () => {
    const words = `-q -o jsonl serve --listen ${address} --admin 127.0.0.1:0 --peer-listen 127.0.0.1:0 --data`.split(" ");
    node = spawn("callboard", [...words, data], { env, stdio: ["ignore", "pipe", "inherit"] });
    const { value: line } = await createInterface(node.stdout)[Symbol.asyncIterator]().next();
    assert.ok(line, "the node exited before it listened");
    ({ address } = JSON.parse(line));
  };
  const stop = async (signal) => node.kill(signal) && once(node, "exit");
  process.once("exit", () => node.kill("SIGKILL"));
  await start();
  const url = `http://${address}`;
  const host = await serve({ server: url, token: ADMIN, actors: [Item, Lot, Narrow], handleSignals: false, logger: silentLogger });
  after(async () => {
    await host.stop();
    await stop();
    rmSync(data, { recursive: true });
  });
  const callboard = (line) => run("callboard", "--server", address, "--token", ADMIN, "-q", "-o", "name", ...line.split(" "));
  for (const target of ["Item/{subject}:*", "Lot", "Narrow", "#*"]) {
    await callboard(`access allow jwt:* caller ${target}`);
  }
  const post = async (path, body) => {
    const headers = { authorization: `Bearer ${ADMIN}`, connection: "close" };
    const response = await fetch(`${url}/v1/${path}`, { method: "POST", headers, body: JSON.stringify(body) });
    assert.equal(response.status, 200, await response.text());
  };
  return { url, tokenFor, callboard, post, start, stop };
}
