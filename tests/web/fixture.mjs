// Starts a separate node for each test file, with a host of the test actors.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { after } from "node:test";
import { promisify } from "node:util";

import { serve, silentLogger } from "@callboard/sdk";

import { actors } from "./build/actors.js";

/** Runs a program and returns its stdout. */
export const run = async (program, ...words) => (await promisify(execFile)(program, words)).stdout;

/**
 * Starts a node and a host. `settings` are the node's environment variables, and `access` has the hosts' token or CA.
 */
export async function setUp(settings = {}, access = {}) {
  // The node exits when `cat` does, and `cat` exits when this process closes its stdin.
  const words = "-q -o jsonl dev --ephemeral --port 0 --admin-port 0 -- cat".split(" ");
  const node = spawn("callboard", words, { env: { ...process.env, ...settings }, stdio: ["pipe", "pipe", "inherit"] });
  const { address } = JSON.parse((await once(createInterface(node.stdout), "line"))[0]);
  const url = `${access.ca ? "https" : "http"}://${address}`;
  const hosts = [];
  const host = async (options) =>
    hosts.push(await serve({ server: url, handleSignals: false, logger: silentLogger, ...access, ...options }));
  after(async () => {
    await Promise.all(hosts.map((one) => one.stop({ permanent: true })));
    node.stdin.end();
    assert.deepEqual(await once(node, "exit"), [0, null], "the node exits cleanly");
  });
  await host({ actors });

  /** Sends a request given as "POST /path". A plain object body is sent as JSON. */
  const send = (line, body, headers = {}) => {
    const [method, path] = line.split(" ");
    if (body?.constructor === Object) {
      return send(line, JSON.stringify(body), { "content-type": "application/json", ...headers });
    }
    return fetch(url + path, { method, body, headers });
  };
  const answered = async (status, ...request) => {
    const response = await send(...request);
    const json = await response.text();
    assert.equal(response.status, status, `${request[0]}: ${json}`);
    assert.equal(response.headers.get("content-type"), "application/json");
    return JSON.parse(json);
  };
  /** Sends a raw request on a socket, for input that fetch would normalize. */
  const open = (request) => {
    const socket = connect(new URL(url).port, "127.0.0.1");
    socket.write(request);
    return socket;
  };
  return {
    address,
    url,
    host,
    send,
    answered,
    open,
    ok: (...request) => answered(200, ...request),
    refused: async (status, why, ...request) => assert.match((await answered(status, ...request)).message, why),
    raw: (request) => text(open(request)),
  };
}

/** Yields the server-sent events of a response. */
export async function* events(response) {
  assert.equal(response.headers.get("content-type"), "text/event-stream");
  const body = Readable.fromWeb(response.body);
  let fields = {};
  try {
    for await (const line of createInterface(body)) {
      const [, name, value] = /^(\w*):? ?(.*)$/.exec(line);
      if (name) {
        fields[name] = name === "data" ? JSON.parse(value) : value;
      } else if ("data" in fields) {
        yield fields;
        fields = {};
      }
    }
  } finally {
    body.destroy();
  }
}

export const titles = (books) => books.map(({ title }) => title);
