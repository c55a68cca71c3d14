import { svelte } from "@sveltejs/vite-plugin-svelte";
import { defineConfig } from "vite";

import { trim } from "./tools/trim.js";

export default defineConfig({
  // A proxy may put the node under any path.
  base: "./",
  plugins: [svelte(), trim()],
  build: {
    // The first browsers with light-dark().
    target: ["chrome123", "firefox120", "safari17.5"],
    modulePreload: false,
    reportCompressedSize: false,
    rolldownOptions: {
      output: {
        // The node embeds exactly these names.
        entryFileNames: "app.js",
        assetFileNames: "app[extname]",
        postBanner: "// @generated from console/src. Bundled libraries and their licences: console/NOTICE.",
      },
    },
  },
});
