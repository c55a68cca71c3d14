/** Starts a host that is connected to a fake node. */
import { after } from "node:test";

import type { Host, ServeOptions } from "@callboard/sdk";
import { serve, silentLogger } from "@callboard/sdk";
import type { NodeSession } from "./fake-node.js";
import { FakeNode } from "./fake-node.js";

/** The nodes to stop after the tests. */
export const nodes: FakeNode[] = [];
/** The hosts to stop after the tests. */
export const hosts: Host[] = [];

after(async () => {
  nodes.forEach((node) => node.stop());
  await Promise.all(hosts.map((host) => host.stop()));
});

/** Starts a fake node and a host, and waits until the node has accepted the host's registration. */
export async function startHost(
  options: Pick<ServeOptions, "actors"> & Partial<ServeOptions>,
): Promise<{ host: Host; session: NodeSession; node: FakeNode }> {
  const node = await FakeNode.start();
  nodes.push(node);
  const serving = serve({
    server: node.address,
    logger: silentLogger,
    handleSignals: false,
    ...options,
  });
  const session = await node.session();
  await session.accept();
  const host = await serving;
  hosts.push(host);
  return { host, session, node };
}
