import { svelte } from "@sveltejs/vite-plugin-svelte";
import { defineConfig } from "vite";

import { trim } from "./tools/trim.js";

export default defineConfig({
  // Use relative URLs, because a proxy may serve the node under any path prefix.
  base: "./",
  plugins: [svelte(), trim()],
  build: {
    // The oldest browser versions that support the CSS function light-dark().
    target: ["chrome123", "firefox120", "safari17.5"],
    modulePreload: false,
    reportCompressedSize: false,
    rolldownOptions: {
      output: {
        // Use fixed file names without hashes, because the node's binary embeds the files by name.
        entryFileNames: "app.js",
        assetFileNames: "app[extname]",
        postBanner: "// @generated from server/console/src. Bundled libraries and their licences: server/console/NOTICE.",
      },
    },
  },
});
