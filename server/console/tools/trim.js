// Keeps the bundle under its size limit by removing unused library code that a bundler cannot detect.

const CONNECT = "@connectrpc/connect/dist/esm";
const PROTOBUF = "@bufbuild/protobuf/dist/esm";
const SVELTE = "svelte/src/internal";

/** @type {[module: string, what: RegExp, instead: string][]} */
const CUTS = [
  // The transport uses only the binary format, and gRPC-Web has no client streaming.
  [`${CONNECT}/protocol/serialization.js`, /createJsonSerialization\(method\.\w+, jsonOptions\)/g, "undefined"],
  [`${CONNECT}/promise-client.js`, /return create(Client|BiDi)StreamingFn\(transport, method\)/g, "return null"],
  // Every supported browser has BigInt.
  [`${PROTOBUF}/proto-int64.js`, /const ok = typeof BigInt[^;]+;/g, "const ok = true;"],
  // Every supported browser has atob and btoa, and the console uses only the standard alphabet.
  [`${PROTOBUF}/wire/base64-encoding.js`, /(?<=function base64Decode\(base64Str\) \{)/g, "return Uint8Array.from(atob(base64Str), (c) => c.charCodeAt(0));"],
  [`${PROTOBUF}/wire/base64-encoding.js`, /(?<=function base64Encode\(bytes, .*\{)/g, 'return btoa(Array.from(bytes, (b) => String.fromCharCode(b)).join(""));'],
  // Every supported browser has TextDecoder, and TextEncoder with encodeInto.
  [`${PROTOBUF}/wire/text-encoding.js`, /!globals\.TextEncoder \|\| !globals\.TextDecoder/g, "false"],
  [`${PROTOBUF}/wire/text-encoding.js`, /emulateEncodeInto\(textEncoding\.encodeUtf8\.bind\(textEncoding\)\)/g, "undefined"],
  // The console uses no server-side rendering, custom elements or custom renderers.
  [`${SVELTE}/client/dom/hydration.js`, /export let (hydrating\w*) = false/g, "export const $1 = false"],
  [`${SVELTE}/client/dom/hydration.js`, /\thydrating\w* = value;/g, ""],
  [`${SVELTE}/client/dom/elements/custom-element.js`, /typeof HTMLElement === 'function'/g, "false"],
  [`${SVELTE}/client/custom-renderer/state.js`, /export let current_renderer = null/g, "export const current_renderer = null"],
  [`${SVELTE}/client/custom-renderer/state.js`, /\tcurrent_renderer = [^;]+;/g, ""],
];

/** @returns {import("vite").Plugin} */
export function trim() {
  const unused = new Set(CUTS);
  return {
    name: "trim",
    apply: "build",
    transform(source, id) {
      let code = source;
      for (const cut of CUTS.filter(([module]) => id.endsWith(`/node_modules/${module}`))) {
        if (code.search(cut[1]) >= 0) unused.delete(cut);
        code = code.replace(cut[1], cut[2]);
      }
      // Store descriptors as raw text, which gzip compresses much better than base64.
      if (id.endsWith("_pb.ts")) {
        code = code.replace(/fileDesc\("([^"]+)"/, (_, encoded) => `fileDesc(btoa(${JSON.stringify(atob(encoded))})`);
      }
      return code === source ? null : code;
    },
    buildEnd(error) {
      if (!error && unused.size) this.error(`A library has changed, and these cuts no longer fit:\n${[...unused].join("\n")}`);
    },
  };
}
