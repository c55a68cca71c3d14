// Callboard's host. Its HTTP endpoint only reports its memory.
import { setImmediate } from "node:timers/promises";

import { defineWorkflow, serve } from "@callboard/sdk";

import { listen } from "./endpoint.mjs";
import { fiveSteps } from "./five.mjs";

const nowMs = () => Number(process.hrtime.bigint()) / 1e6;
const parallel = (length, branch) => Promise.all(Array.from({ length }, (_, index) => branch(`branch-${index}`, index)));

// The measurements of each run of Chain. They are outside the journal, so that they also show a repeated step.
const chains = new Map();

async function chain(wf, steps) {
  const measured = chains.get(wf.id) ?? { executions: 0, stepTimes: [] };
  chains.set(wf.id, measured);
  measured.executions += 1;
  let value = 0;
  for (let index = 0; index < steps; index++) {
    value = await wf.step(`step-${index}`, async () => {
      measured.stepTimes.push(nowMs());
      return value + 1;
    });
  }
  const sentAt = await wf.signal("go");
  const signalMs = await wf.step("next", async () => nowMs() - sentAt);
  return { ...measured, value, signalMs };
}

const child = defineWorkflow({ name: "Child", run: (wf, value) => wf.step("step", async () => value + 1) });
const functions = {
  Five: (wf, input) => fiveSteps(input, (name, value) => wf.step(name, async () => value + 1)),
  FiveYielding: (wf, input) => fiveSteps(input, (name, value) => wf.step(name, () => setImmediate(value + 1))),
  Chain: chain,
  ParallelSteps: (wf, count) => parallel(count, (name, value) => wf.step(name, async () => value + 1)),
  ParallelChildren: (wf, count) => parallel(count, (name, value) => wf.child(name, child, value)),
  Sleeper: (wf) => wf.sleep("month", "30d"),
};

await serve({ workflows: [child, ...Object.entries(functions).map(([name, run]) => defineWorkflow({ name, run }))] });
listen(() => {
  globalThis.gc();
  return process.memoryUsage();
});
