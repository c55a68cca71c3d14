// The TypeScript host of tests/proxy/languages_tests.py.
import { createServer } from "node:http";

import { defineActor, jsonAction, serve, to } from "@callboard/sdk";
import { endpointAddress, requestListener } from "@callboard/sdk/http";

import { script } from "./script.js";
import { values } from "./values.js";
import { tokens, writer } from "./writer.js";

interface Pass {
  amount: number;
  route: string[];
}

const actions = { pass: jsonAction<Pass, { hops: number }>("pass"), note: jsonAction<{ amount: number }, void>("note") };

const relay = defineActor({
  type: "RelayTypescript",
  initial: () => ({ total: 0, told: 0 }),
  actions: {
    async pass(ctx, { amount, route: [type, ...route] }: Pass) {
      ctx.state.total += amount;
      if (type === undefined) return { hops: 1 };
      ctx.tell(to({ type, actions }, ctx.self.key).note({ amount }));
      const { hops } = await ctx.ref({ type, actions }, ctx.self.key).pass({ amount, route });
      return { hops: hops + 1 };
    },
    note(ctx, { amount }: { amount: number }) {
      ctx.state.told += amount;
    },
  },
});

const types = process.env["SCRIPT_DIRECTORY"] ? { workflows: [script], actors: [writer], streams: [tokens] } : { actors: [relay, values] };
// `callboard proxy` sets this variable for the program that it starts.
if (process.env["CALLBOARD_ENDPOINT_SECRET"]) {
  createServer(requestListener(types)).listen(endpointAddress());
} else {
  await serve(types);
}
