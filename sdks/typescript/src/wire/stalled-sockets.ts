/**
 * grpc-js does not cancel a connection attempt when its channel closes. If the address never responds, the socket leaks and
 * keeps the process alive. This module works around that.
 */
import type { Socket } from "node:net";
import { connect } from "node:net";

import type { ChannelCredentials } from "@grpc/grpc-js";

/**
 * Checks whether an address accepts TCP connections, because nothing can cancel that step inside grpc-js. Returns a
 * function that cancels the check, after which `done` is not called.
 *
 * @throws Error if the address is not host:port.
 */
export function checkReachable(address: string, timeoutMs: number, done: (isReachable: boolean) => void): () => void {
  const { hostname, port } = new URL(`tcp://${address}`);
  const socket = connect({ host: hostname.replace(/^\[|\]$/g, ""), port: Number(port), timeout: timeoutMs });
  let hasEnded = false;
  const cancel = (): void => {
    hasEnded = true;
    socket.destroy();
  };
  const end = (isReachable: boolean) => (): void => {
    if (!hasEnded) {
      cancel();
      done(isReachable);
    }
  };
  socket.on("connect", end(true)).on("timeout", end(false)).on("error", end(false));
  return cancel;
}

/** Returns credentials that destroy a socket if its channel closes before the peer has sent anything. */
export function closingSilentSockets(credentials: ChannelCredentials): ChannelCredentials {
  const wrapped = Object.create(credentials) as ChannelCredentials;
  wrapped._createSecureConnector = (...parameters) => {
    const connector = credentials._createSecureConnector(...parameters);
    const handshake = connector.connect.bind(connector);
    const destroy = connector.destroy.bind(connector);
    let latest: Socket | undefined;
    let isClosed = false;
    connector.connect = (socket) => {
      latest = socket;
      return isClosed ? Promise.reject(new Error("the channel is closed")) : handshake(socket);
    };
    connector.destroy = () => {
      isClosed = true;
      if (latest?.bytesRead === 0) {
        latest.destroy();
      }
      destroy();
    };
    return connector;
  };
  return wrapped;
}
