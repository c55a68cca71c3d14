import { createServer } from "node:http";

import { connect, serve } from "@callboard/sdk";

import { counter } from "./counter.js";

// Start the host first: serve resolves once a node has registered the actor types.
const host = await serve({ actors: [counter] });
const client = connect();

const web = createServer(async (request, response) => {
  if (request.url === "/ready") {
    response.writeHead(host.health().connected ? 200 : 503).end();
    return;
  }
  try {
    response.end(`${await client.ref(counter, "visits").add(1)}\n`);
  } catch (error) {
    console.error(error);
    response.writeHead(500).end();
  }
});
web.listen(Number(process.env["PORT"] ?? 3000), "127.0.0.1", () => console.log(JSON.stringify(web.address())));

// The host has its own signal handler. It waits for the web server to close, and then drains.
for (const signal of ["SIGTERM", "SIGINT"]) {
  process.once(signal, () => web.close(() => client.close()));
}
