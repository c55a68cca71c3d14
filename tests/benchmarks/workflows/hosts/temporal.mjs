// Temporal's worker and client. They share a connection, which an eager start requires.
import { fileURLToPath } from "node:url";

import { Client } from "@temporalio/client";
import { DefaultLogger, NativeConnection, Runtime, Worker } from "@temporalio/worker";

import { listen } from "./endpoint.mjs";

// With hundreds of runs at once, the development server's writes can time out, and runs stall.
const CONCURRENT_RUNS = 32;
const SLOTS = 512;
const taskQueue = "bench";

Runtime.install({ logger: new DefaultLogger("WARN") });
const connection = await NativeConnection.connect({ address: process.env.TEMPORAL_ADDRESS });
const client = new Client({ connection });
const worker = await Worker.create({
  connection,
  taskQueue,
  workflowsPath: fileURLToPath(new URL("temporal-workflows.mjs", import.meta.url)),
  activities: { increment: async (value) => value + 1 },
  maxCachedWorkflows: 2 * SLOTS,
  maxConcurrentWorkflowTaskExecutions: SLOTS,
  maxConcurrentActivityTaskExecutions: SLOTS,
  workflowTaskPollerBehavior: { type: "autoscaling" },
  activityTaskPollerBehavior: { type: "autoscaling" },
});

// Under load, the default task timeout of 10 s would expire and repeat work.
const options = { taskQueue, requestEagerStart: true, workflowTaskTimeout: "2m" };
const queued = [];
let unfinished = 0;

listen(async (workflowId, input) => {
  unfinished += 1;
  if (unfinished > CONCURRENT_RUNS) {
    await new Promise((resolve) => queued.push(resolve));
  }
  const result = await client.workflow.execute("five", { ...options, workflowId, args: [input] });
  unfinished -= 1;
  queued.shift()?.();
  return result;
});
await worker.run();
