/**
 * The types that follow from the schemas of a JSON actor.
 */
import { z } from "zod";

import type { Schema } from "@callboard/sdk";
import { connect, defineActor, serve } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

/** A schema of a library that, unlike Zod, converts in one direction only. */
declare const digits: Schema<string, number>;

const state = z.object({ status: z.enum(["open", "closed"]), bids: z.array(z.number()), winner: z.string().optional() });

export const lot = defineActor({
  type: "Lot",
  initial: () => ({ status: "open", bids: [] }),
  actions: {
    bid(ctx, { amount, note }) {
      ctx.state.bids.push(amount);
      ctx.state.winner = note.toUpperCase();
      // @ts-expect-error the schema does not allow this value
      ctx.state.status = "sold";
      // @ts-expect-error the argument has the schema's type
      amount.toUpperCase();
      return { count: ctx.state.bids.length };
    },
    close: (ctx, winner: string) => (ctx.state.winner = winner),
  },
  reads: {
    above(ctx, amount) {
      // @ts-expect-error the argument has the type of the schema's output
      amount.toUpperCase();
      return ctx.state.bids.filter((bid) => bid > amount);
    },
  },
  schemas: {
    state,
    actions: {
      bid: { argument: z.object({ amount: z.number(), note: z.string().default("") }), reply: z.object({ count: z.number() }) },
      above: { argument: digits },
    },
  },
});

export async function callers(): Promise<void> {
  await serve({ actors: [lot] });
  const ref = connect().ref(lot, "l1");
  const { count }: { count: number } = await ref.bid({ amount: 1 });
  const above: number[] = await ref.above("1");
  const winner: string = await ref.close("ann");
  const status: "open" | "closed" = TestKit.of(lot, "l1").state.status;
  void [count, above, winner, status];
  // @ts-expect-error the argument must match the schema
  await ref.bid({ amount: "1" });
  // @ts-expect-error callers must pass the schema's input type, not its output type
  await ref.above(1);
}

// @ts-expect-error the initial state does not fit the schema
defineActor({ type: "T", schemas: { state }, initial: () => ({ status: "open", bids: 0 }), actions: {} });

// @ts-expect-error the reply does not fit its schema
defineActor({ type: "T", schemas: { actions: { add: { reply: z.number() } } }, actions: { add: () => "1" } });

const dated = defineActor({ type: "T", schemas: { actions: { set: { argument: z.date() } } }, actions: { set() {} } });
// @ts-expect-error JSON cannot represent a Date
void serve({ actors: [dated] });
