/**
 * Opens gRPC channels with the SDK's options: keepalive while idle, no subchannel sharing, and the protocol's own size
 * limits instead of gRPC's defaults.
 */
import type { CallCredentials, ChannelCredentials, ClientOptions } from "@grpc/grpc-js";

import { Client, connectivityState } from "./grpc.js";
import { omittingIpServerName } from "./server-name.js";
import { closingSilentSockets } from "./stalled-sockets.js";

/** The maximum message size in either direction, unless a node announces another. */
export const MESSAGE_BYTES_MAX = 4 * 1024 * 1024;

/** The connection timeout. A node that does not respond in this time is treated as unreachable. */
export const CONNECT_TIMEOUT_MS = 5_000;

const WINDOW_BYTES = 16 * 1024 * 1024;

const CHANNEL_OPTIONS = {
  "grpc.keepalive_time_ms": 20_000,
  "grpc.keepalive_timeout_ms": 10_000,
  "grpc.keepalive_permit_without_calls": 1,
  "grpc.use_local_subchannel_pool": 1,
  "grpc.initial_reconnect_backoff_ms": 50,
  // Keep the backoff short. Unary calls reuse their channel, and fail immediately while it is waiting to reconnect.
  "grpc.max_reconnect_backoff_ms": 200,
  // Allow frequent DNS lookups, because a node may restart with another IP address. gRPC's default is 30 s.
  "grpc.dns_min_time_between_resolutions_ms": 500,
  "grpc.enable_retries": 0,
  "grpc.max_receive_message_length": -1,
  "grpc.max_send_message_length": -1,
  "grpc-node.flow_control_window": WINDOW_BYTES,
};

/** Detects an unresponsive node early enough for its calls to fail over within the default call timeout. */
const FAILOVER_OPTIONS = { "grpc.keepalive_time_ms": 10_000, "grpc.keepalive_timeout_ms": 5_000 };

/** Matches loopback addresses in all formats that gRPC accepts. */
const LOOPBACK = /^(?:dns:(?:\/\/[^/]*\/)?|ipv[46]:)?(?:(?:[\w-]+\.)*localhost\.?|127(?:\.\d+){3}|0\.0\.0\.0|\[(?:::1?|::ffff:127(?:\.\d+){3})\]|::1$)(?::\d+)?$/i;

/** Returns true for a loopback address. */
export function isLocal(address: string): boolean {
  return LOOPBACK.test(address);
}

/**
 * Opens a channel. It connects on the first call.
 *
 * @param token The credentials to send with every call.
 * @param failover True if other nodes are available, so that an unresponsive node is abandoned sooner.
 * @throws Error if the address is invalid.
 */
export function openChannel(
  address: string,
  credentials: ChannelCredentials,
  token: CallCredentials | undefined,
  failover: boolean,
): Client {
  // grpc-js would use the environment's proxy even for loopback addresses, which a proxy cannot reach.
  const proxy = isLocal(address) ? { "grpc.enable_http_proxy": 0 } : {};
  const failoverOptions = failover ? FAILOVER_OPTIONS : {};
  const adapted = closingSilentSockets(omittingIpServerName(credentials));
  return new Client(address, adapted, { ...CHANNEL_OPTIONS, ...failoverOptions, ...proxy, ...withToken(token) });
}

/**
 * Calls `failed` unless the channel connects within the connection timeout. grpc-js's `waitForReady` would reconnect a
 * channel that is closed meanwhile, and nothing would close that connection.
 */
export function expectConnection(client: Client, failed: (error: Error) => void): void {
  const channel = client.getChannel();
  const deadline = Date.now() + CONNECT_TIMEOUT_MS;
  const check = (timeout?: Error): void => {
    if (timeout !== undefined) {
      failed(new Error("Failed to connect before the deadline"));
    } else if (channel.getConnectivityState(false) === connectivityState.SHUTDOWN) {
      failed(new Error("The channel has been closed"));
    } else {
      const state = channel.getConnectivityState(true);
      if (state !== connectivityState.READY) {
        channel.watchConnectivityState(state, deadline, check);
      }
    }
  };
  setImmediate(check);
}

/** Attaches the token to each call. Channel credentials can carry a token only if the channel uses TLS. */
function withToken(token: CallCredentials | undefined): Pick<ClientOptions, "callInvocationTransformer"> {
  return token === undefined
    ? {}
    : { callInvocationTransformer: (call) => ({ ...call, callOptions: { ...call.callOptions, credentials: token } }) };
}
