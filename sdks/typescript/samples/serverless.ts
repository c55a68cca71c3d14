import { defineActor, fetchHandler } from "@callboard/sdk/http";

const visits = defineActor({
  type: "Visits",
  initial: () => 0,
  actions: { count: (ctx) => ++ctx.state },
});

export default { fetch: fetchHandler({ actors: [visits] }) };
