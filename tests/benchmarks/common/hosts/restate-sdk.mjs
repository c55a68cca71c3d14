// Loads Restate's SDK, and serves a service with it.
import http2 from "node:http2";

import * as restate from "@restatedev/restate-sdk";

export { restate };

/** HTTP/2 lets an invocation keep one stream for all its steps, without replays. */
export function serve(service) {
  http2.createServer(restate.createEndpointHandler({ services: [service] })).listen(process.env.PORT, "127.0.0.1");
}
