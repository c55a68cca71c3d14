// Restate's service. HTTP/2 lets an invocation keep one stream for all its steps, without replays.
import http2 from "node:http2";

import { fiveSteps } from "./five.mjs";

// The SDK needs this function, which Node.js 20 lacks.
Promise.withResolvers ??= () => {
  const parts = {};
  parts.promise = new Promise((resolve, reject) => Object.assign(parts, { resolve, reject }));
  return parts;
};
const restate = await import("@restatedev/restate-sdk");

const five = restate.workflow({
  name: "Five",
  handlers: { run: (ctx, input) => fiveSteps(input, (name, value) => ctx.run(name, async () => value + 1)) },
});

http2.createServer(restate.createEndpointHandler({ services: [five] })).listen(process.env.PORT, "127.0.0.1");
