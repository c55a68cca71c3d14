// A node of its own for a file of tests, with a host of the actors.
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

/** Runs a program; what it printed. */
export const run = async (program, ...words) => (await promisify(execFile)(program, words)).stdout;

/** `settings` are the node's environment, `access` is what its hosts need to get in. */
export async function stage(settings = {}, access = {}) {
  // The node ends with `cat`, and that with this process.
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
    assert.deepEqual(await once(node, "exit"), [0, null], "the node has lived to the end");
  });
  await host({ actors });

  /** Makes a request like "POST /path"; a plain object goes as JSON. */
  const send = (line, body, headers = {}) => {
    const [method, path] = line.split(" ");
    if (body?.constructor === Object) {
      return send(line, JSON.stringify(body), { "content-type": "application/json", ...headers });
    }
    return fetch(url + path, { method, body, headers });
  };
  const answered = async (status, ...request) => {
    const response = await send(...request);
    const said = await response.text();
    assert.equal(response.status, status, `${request[0]}: ${said}`);
    assert.equal(response.headers.get("content-type"), "application/json");
    return JSON.parse(said);
  };
  /** Sends text as it is, where fetch would tidy it. */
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

/** The server-sent events of a response. */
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
