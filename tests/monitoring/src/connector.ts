// Runs callboard-connect with one source, which reads a stream of a NATS server.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { DIE_WITH_PARENT, eventually, inherited, type Node, run } from "./fixture.js";

const NATS = process.env.NATS_SERVER ?? "nats-server";

export interface Connector {
  readonly adminAddress: string;
  stopBroker(): Promise<unknown>;
  stop(): Promise<void>;
}

/** Starts a server, and reads its port from its log. */
async function start(command: string[], portInLog: RegExp): Promise<{ port: number; stop: () => Promise<unknown> }> {
  const server = spawn("setpriv", [...DIE_WITH_PARENT, ...command], { env: inherited, stdio: ["ignore", "ignore", "pipe"] });
  const exit = once(server, "exit");
  let log = "";
  server.stderr.on("data", (more) => (log += more));
  const port = await eventually(() => Number(portInLog.exec(log)?.[1] ?? assert.fail(log)));
  return { port, stop: () => (server.kill("SIGKILL"), exit) };
}

async function createStream(port: number, name: string): Promise<void> {
  const socket = connect(port, "127.0.0.1");
  const body = JSON.stringify({ name });
  socket.write(`CONNECT {}\r\nSUB reply 1\r\nPUB $JS.API.STREAM.CREATE.${name} reply ${body.length}\r\n${body}\r\n`);
  for await (const data of socket) {
    if (String(data).includes("MSG reply")) {
      return;
    }
  }
}

export async function startConnector(node: Node): Promise<Connector> {
  const folder = mkdtempSync(join(tmpdir(), "callboard-connector-"));
  const nats = await start([NATS, "-a", "127.0.0.1", "-p", "-1", "-js", "-sd", folder], /client connections on \S+:(\d+)\n/);
  await createStream(nats.port, "orders");
  const servers = `127.0.0.1:${nats.port}`;
  const any = "127.0.0.1:0";
  const words = ["--server", node.address, "--listen", any, "--admin-listen", any, "--allow-host", servers];
  const connector = await start(["callboard-connect", ...words], /health=\S+:(\d+)\s/);
  const adminAddress = `127.0.0.1:${connector.port}`;
  await eventually(async () => assert.ok((await fetch(`http://${adminAddress}/readyz`)).ok));
  const file = join(folder, "connectors.yaml");
  const orders = { jetstream: { servers, stream: "orders" }, type: "Counter", action: "add" };
  writeFileSync(file, JSON.stringify({ sources: { orders } }));
  await run("callboard", ["--server", node.address, "--timeout", "3m", "connectors", "apply", file]);
  return {
    adminAddress,
    stopBroker: nats.stop,
    async stop() {
      await Promise.all([connector.stop(), nats.stop()]);
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
