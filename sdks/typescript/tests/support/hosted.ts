/** Starts fake nodes and their hosts, and stops them after the tests. */
import { after } from "node:test";

import type { Host, ServeOptions } from "@callboard/sdk";
import { serve, silentLogger } from "@callboard/sdk";
import type { NodeSession } from "./fake-node.js";
import { FakeNode } from "./fake-node.js";

const nodes: FakeNode[] = [];
/** The hosts to stop after the tests. */
export const hosts: Host[] = [];

after(async () => {
  nodes.forEach((node) => node.stop());
  await Promise.all(hosts.map((host) => host.stop()));
});

/** Starts a fake node. */
export async function startNode(...settings: Parameters<typeof FakeNode.start>): Promise<FakeNode> {
  const node = await FakeNode.start(...settings);
  nodes.push(node);
  return node;
}

/** Calls `serve` without a log and without signal handlers. */
export function serveQuietly(options: ServeOptions): Promise<Host> {
  return serve({ logger: silentLogger, handleSignals: false, ...options });
}

/** Starts a fake node and a host, and waits until the node has accepted the host's registration. */
export async function startHost(options: ServeOptions): Promise<{ host: Host; session: NodeSession; node: FakeNode }> {
  const node = await startNode();
  const serving = serveQuietly({ server: node.address, ...options });
  const session = await node.session();
  await session.accept();
  const host = await serving;
  hosts.push(host);
  return { host, session, node };
}
