// The Restate counterpart of the bench host's action Count. Usage: node counter.mjs PACKAGES PORT TALLY_PORT
import http from "node:http";
import http2 from "node:http2";
import { createRequire } from "node:module";

// The SDK needs this function, which Node.js 20 lacks.
Promise.withResolvers ??= () => {
  const parts = {};
  parts.promise = new Promise((resolve, reject) => Object.assign(parts, { resolve, reject }));
  return parts;
};

const [packages, port, tallyPort] = process.argv.slice(2);
const restate = createRequire(`${packages}/`)("@restatedev/restate-sdk");
const tally = { count: 0, last_ms: 0 };

const counter = restate.object({
  name: "Counter",
  handlers: {
    async count(ctx) {
      const next = Number((await ctx.get("count")) ?? 0) + 1;
      ctx.set("count", String(next).padStart(98, "0"));
      tally.count += 1;
      tally.last_ms = Date.now();
    },
  },
});

http2.createServer(restate.createEndpointHandler({ services: [counter] })).listen(port, "127.0.0.1");
http.createServer((_, response) => response.end(JSON.stringify(tally))).listen(tallyPort, "127.0.0.1");
