/**
 * grpc-js passes the target's host as the TLS server name (SNI), and Node.js rejects an IP address there. This module
 * works around that.
 */
import { isIP } from "node:net";
import type { ConnectionOptions } from "node:tls";

import type { ChannelCredentials } from "@grpc/grpc-js";

/** Returns credentials that send no server name to an IP address. Node.js still checks the certificate against the address. */
export function omittingIpServerName(credentials: ChannelCredentials): ChannelCredentials {
  const wrapped = Object.create(credentials) as ChannelCredentials;
  wrapped._createSecureConnector = (...parameters) => {
    const connector = credentials._createSecureConnector(...parameters);
    const { connectionOptions } = connector as { connectionOptions?: ConnectionOptions };
    if (connectionOptions?.servername !== undefined && isIP(connectionOptions.servername) !== 0) {
      delete connectionOptions.servername;
    }
    return connector;
  };
  return wrapped;
}
