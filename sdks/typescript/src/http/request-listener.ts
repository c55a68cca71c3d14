/** Adapts an endpoint to `node:http`. A synchronous action is served without a promise or a timer. */
import type { IncomingMessage, RequestListener } from "node:http";

import { variable } from "../environment.js";
import { handleUnawaitedErrors } from "../turn/unawaited-errors.js";
import type { EndpointOptions } from "./endpoint.js";
import { Endpoint } from "./endpoint.js";
import type { Respond } from "./http-turn.js";
import { refuse } from "./http-turn.js";

/**
 * Returns a listener for `http.createServer` that runs the turns that `callboard proxy` sends. As with `serve`, a
 * rejection that an action did not await is logged and does not end the process.
 *
 * @throws TypeError if there is no valid secret, or a type uses protobuf or has a streaming action.
 */
export function requestListener(options: EndpointOptions): RequestListener {
  const endpoint = new Endpoint("requestListener", options);
  handleUnawaitedErrors(endpoint.logger);
  return (request, response) => {
    const respond: Respond = (status, text, more) => {
      const headers = { "content-type": "application/json", "content-length": Buffer.byteLength(text), "cache-control": "no-store", ...more };
      response.writeHead(status, headers).end(text);
    };
    if (request.readableEnded) {
      return refuse(respond, 500, "The request's body was already read. Mount requestListener before any body parser.");
    }
    readBody(request, endpoint.maxBodyBytes, (body) => {
      const cancel = endpoint.handle(request.method, (name) => request.headers[name]?.toString(), body, respond);
      if (cancel !== undefined) {
        response.on("close", cancel);
      }
    });
  };
}

/** Calls `done` with the body, or with undefined as soon as it exceeds the limit. */
function readBody(request: IncomingMessage, maxBytes: number, done: (body: Buffer | undefined) => void): void {
  const chunks: Buffer[] = [];
  let bytes = 0;
  const onEnd = (): void => done(chunks.length === 1 ? chunks[0] : Buffer.concat(chunks, bytes));
  const onData = (chunk: Buffer): void => {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes > maxBytes) {
      // Discard the rest. Closing the connection could keep the proxy from reading the response.
      request.off("data", onData).off("end", onEnd).resume();
      done(undefined);
    }
  };
  request.on("data", onData).on("end", onEnd);
}

/**
 * Returns the address for `server.listen`: CALLBOARD_ENDPOINT_ADDRESS, which the proxy sets, or else 127.0.0.1:8080.
 *
 * @throws TypeError if the variable is not HOST:PORT.
 */
export function endpointAddress(): { host: string; port: number } {
  const address = variable("CALLBOARD_ENDPOINT_ADDRESS") ?? "127.0.0.1:8080";
  const [, ipv6, host = ipv6, port] = /^(?:\[(.+)\]|([^:/]+)):(\d+)$/.exec(address) ?? [];
  if (host === undefined || Number(port) > 65_535) {
    throw new TypeError(`CALLBOARD_ENDPOINT_ADDRESS must be HOST:PORT, not ${JSON.stringify(address)}.`);
  }
  return { host, port: Number(port) };
}
