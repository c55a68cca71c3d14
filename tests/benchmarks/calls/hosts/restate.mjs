// The counter as a virtual object of Restate.
import { restate, serve } from "./restate-sdk.mjs";
import { initial } from "./state.mjs";

const counter = restate.object({
  name: "Counter",
  handlers: {
    async add(ctx, { amount }) {
      const state = (await ctx.get("state")) ?? initial();
      state.total += amount;
      ctx.set("state", state);
      return { total: state.total };
    },
  },
});

serve(counter);
