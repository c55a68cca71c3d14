/**
 * Lets grpc-js load in a bundle that is an ES module.
 *
 * grpc-js is CommonJS, and loads Node's built-in modules with `require`. In such a bundle, esbuild replaces `require`
 * with a shim that throws unless a global `require` exists. This module detects that shim and defines the global.
 */
import { createRequire } from "node:module";
import { resolve } from "node:path";

// Only the bundler's shim throws here. An unbundled ES module has no `require`, and in CommonJS the call succeeds.
if (typeof require === "function") {
  try {
    require("node:process");
  } catch {
    Object.assign(globalThis, { require: createRequire(resolve(process.argv[1] ?? "bundle.js")) });
  }
}
