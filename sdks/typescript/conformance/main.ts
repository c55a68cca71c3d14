/**
 * The conformance program of this SDK, as specified in tests/conformance.md. CALLBOARD_CONFORMANCE selects its role:
 * host or client.
 */
import { runClient } from "./client.js";
import { runHost } from "./host.js";

const role = process.env["CALLBOARD_CONFORMANCE"] ?? "host";
await (role === "client" ? runClient() : runHost());
