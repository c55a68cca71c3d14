/**
 * A program with a host and a web server, which responds to its first request on the test's signal. Its argument is the
 * drain timeout.
 */
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";

import { defineActor, serve, silentLogger } from "@callboard/sdk";

const actor = defineActor({ type: "Page", initial: () => ({}), actions: { show: () => "shown" } });
const [, , timeout] = process.argv;
const drainTimeout = Number(timeout ?? 600_000);
const host = await serve({ actors: [actor], drainTimeout, ...(timeout === undefined && { logger: silentLogger }) });
const web = createServer((_request, response) => {
  process.send?.("asked");
  process.once("message", () => {
    response.end(`connected: ${host.health().connected}`);
    process.disconnect?.();
  });
});
web.listen(0, "127.0.0.1", () => process.send?.((web.address() as AddressInfo).port));
process.once("SIGTERM", () => {
  web.close();
  process.send?.("closing");
});
