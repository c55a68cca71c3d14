/** A host whose actions block the thread, for a node in another process. The second action blocks forever. */
import { defineActor, serve } from "@callboard/sdk";

const TIMEOUT_MS = 120_000;
let spins = 0;

const spinner = defineActor({
  type: "Spinner",
  initial: () => 0,
  actions: {
    spin(_ctx, ms: number) {
      if (++spins > 1) {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, TIMEOUT_MS);
        process.exit(1);
      }
      for (const end = Date.now() + ms; Date.now() < end; );
    },
  },
});

await serve({ actors: [spinner], server: process.argv[2] as string });
