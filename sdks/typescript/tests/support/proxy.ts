/**
 * A TCP proxy that keeps its port while the backend changes. A released port could be taken by another program
 * immediately.
 */
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { connect, createServer } from "node:net";

/** A proxy that forwards connections. */
export interface TcpProxy {
  /** host:port. */
  readonly address: string;
  /** The host:port that new connections are passed to; without one they are closed. */
  backend: string | undefined;
  /** The number of connections so far. */
  connections: number;
}

/** Listens, without keeping the process alive. */
export async function startProxy(backend?: string): Promise<TcpProxy> {
  const server = createServer((near) => {
    proxy.connections += 1;
    if (proxy.backend === undefined) {
      near.destroy();
      return;
    }
    const far = connect(Number(proxy.backend.split(":")[1]), "127.0.0.1");
    for (const [from, to] of [[near, far], [far, near]] as const) {
      from.unref().on("error", () => to.destroy()).pipe(to);
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  server.unref();
  const proxy: TcpProxy = { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, backend, connections: 0 };
  return proxy;
}
