// The Restate counterpart of the bench host's action Count.
import http from "node:http";

import { restate, serve } from "./restate-sdk.mjs";

const tally = { count: 0, last_ms: 0 };

const counter = restate.object({
  name: "Counter",
  handlers: {
    async count(ctx) {
      const next = Number((await ctx.get("count")) ?? 0) + 1;
      ctx.set("count", String(next).padStart(98, "0"));
      tally.count += 1;
      tally.last_ms = Date.now();
    },
  },
});

http.createServer((_, response) => response.end(JSON.stringify(tally))).listen(process.env.TALLY_PORT, "127.0.0.1");
serve(counter);
