// Callboard's TypeScript host. Its HTTP endpoint only shows that it has started.
import { defineActor, serve } from "@callboard/sdk";

import { listen } from "./endpoint.mjs";
import { initial } from "./state.mjs";

const counter = defineActor({
  type: "Counter",
  initial,
  actions: {
    add(ctx, { amount }) {
      ctx.state.total += amount;
      return { total: ctx.state.total };
    },
  },
});

await serve({ actors: [counter] });
listen(() => "ready");
