// The DBOS application. It calls the workflow directly, because a queue would add writes and polling.
import { DBOS } from "@dbos-inc/dbos-sdk";

import { listen } from "./endpoint.mjs";
import { fiveSteps } from "./five.mjs";

const step = (name, value) => DBOS.runStep(async () => value + 1, { name });
const five = DBOS.registerWorkflow((input) => fiveSteps(input, step), { name: "Five" });

DBOS.setConfig({
  name: "bench",
  systemDatabaseUrl: process.env.DATABASE_URL,
  systemDatabasePoolSize: 32,
  logLevel: "warn",
});
await DBOS.launch();
listen((id, input) => DBOS.withNextWorkflowID(id, () => five(input)));
