// Loads Restate's SDK, and serves a service with it.
import http2 from "node:http2";

// The SDK needs this function, which Node.js 20 lacks.
Promise.withResolvers ??= () => {
  const parts = {};
  parts.promise = new Promise((resolve, reject) => Object.assign(parts, { resolve, reject }));
  return parts;
};
export const restate = await import("@restatedev/restate-sdk");

/** HTTP/2 lets an invocation keep one stream for all its steps, without replays. */
export function serve(service) {
  http2.createServer(restate.createEndpointHandler({ services: [service] })).listen(process.env.PORT, "127.0.0.1");
}
