/** The browser client infers the actions of a JSON actor from its type. */
import { defineActor } from "@callboard/sdk";
import { connect } from "@callboard/sdk/browser";

export const Counter = defineActor({
  type: "Counter",
  initial: () => ({ total: 0 }),
  actions: { add: (ctx, amount: number) => (ctx.state.total += amount) },
  reads: { total: (ctx) => ctx.state.total },
});

const counter = connect({ server: "/" }).ref<typeof Counter>("Counter", "a");
export const totals: Promise<number>[] = [counter.add(1, { timeout: "5s" }), counter.total()];
// @ts-expect-error: the argument has the wrong type
void counter.add("1");
// @ts-expect-error: there is no such action
void counter.reset();
