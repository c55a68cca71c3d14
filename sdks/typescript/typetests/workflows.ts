/** A workflow's definition types its operations, and the handles of its runs. */
import type { Client, Workflow } from "@callboard/sdk";
import { declareWorkflow, defineWorkflow, jsonValue, toRun } from "@callboard/sdk";
import { connect } from "@callboard/sdk/browser";

import { CountdownDef, defineCountdown } from "./gen/acme/v1/matrix_actor.js";
import type { Tick } from "./gen/acme/v1/matrix_pb.js";

const ship = declareWorkflow({ name: "Ship", input: jsonValue<string>(), result: jsonValue<number>() });

const order = defineWorkflow({
  name: "Order",
  signals: { paid: jsonValue<number>() },
  async run(wf, input: { item: string }) {
    const item: string = await wf.step("reserve", async () => input.item, { undo: (reserved) => reserved?.length });
    // @ts-expect-error: a compensation may get no result
    await wf.step("count", ({ attempt }) => attempt, { undo: (count) => count.toFixed() });
    // @ts-expect-error: there is no such signal
    await wf.signal("other");
    // @ts-expect-error: the child's input has the wrong type
    await wf.child("wrong", ship, 1);
    const race = await wf.race("pay", { paid: (inner) => inner.signal("paid"), late: (inner) => inner.sleep("wait", "1d") });
    return race.winner === "paid" ? race.value : wf.child("ship", ship, item);
  },
});

declare const client: Client;
const run = client.workflow(order, "a");
const inPage = connect({ server: "/" }).workflow<typeof order>("Order", "a");
export const results: Promise<number>[] = [run.run({ item: "vase" }), inPage.run({ item: "vase" })];
// @ts-expect-error: the input is missing
void run.start();
// @ts-expect-error: the value has the wrong type
void run.signal("paid", "1");
// @ts-expect-error: the value has the wrong type
void inPage.signal("paid", "1");
// @ts-expect-error: there is no such signal
toRun(order, "a").signal("other", 1);

const staged = defineWorkflow({
  name: "Staged",
  status: jsonValue<{ stage: string }>(),
  async run(wf) {
    wf.setStatus({ stage: "open" });
    wf.setStatus(undefined);
    wf.setStatus(1, jsonValue<number>());
    // @ts-expect-error: the status has no such field
    wf.scope("inner").setStatus({ stag: "open" });
    await helper(wf);
  },
});
declare function helper(wf: Workflow): Promise<void>;
export const stage: Promise<{ stage: string } | undefined> = client.workflow(staged, "a").customStatus();

defineCountdown(async (wf, { n }) => {
  wf.setStatus({ n });
  // @ts-expect-error: the field of the generated status has another type
  wf.setStatus({ n: "1" });
});
export const tick: Promise<Tick | undefined> = client.workflow(CountdownDef, "a").customStatus();
// @ts-expect-error: the generated status has no such field
void client.workflow(CountdownDef, "a").customStatus().then((status) => status?.stage);
