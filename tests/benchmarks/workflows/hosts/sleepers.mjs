// Starts sleeping runs, or checks that they sleep, and prints the seconds that it took.
// Usage: node sleepers.mjs start|check SERVER PREFIX COUNT
import assert from "node:assert/strict";

import { connect, declareWorkflow } from "@callboard/sdk";

const IN_FLIGHT = 256;
const [mode, server, prefix, count] = process.argv.slice(2);
const sleeper = declareWorkflow({ name: "Sleeper" });
const client = connect({ server });
let next = 0;

async function work() {
  while (next < Number(count)) {
    const run = client.workflow(sleeper, `${prefix}-${next++}`);
    if (mode === "start") {
      assert.ok((await run.start()).created, `${run.id} already existed`);
    } else {
      assert.equal((await run.status()).waiting[0]?.name, "month", `${run.id} is not sleeping`);
    }
  }
}

const started = performance.now();
await Promise.all(Array.from({ length: IN_FLIGHT }, work));
process.stdout.write(`${(performance.now() - started) / 1000}\n`);
await client.close();
