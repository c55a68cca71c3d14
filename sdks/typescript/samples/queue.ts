import { defineActor } from "@callboard/sdk";

export const queue = defineActor({
  type: "Queue",
  initial: () => ({ jobs: ["wash", "dry", "fold"] }),
  actions: {
    async *drain(ctx) {
      ctx.setReplyMetadata("count", String(ctx.state.jobs.length));
      yield* ctx.state.jobs.splice(0);
    },
  },
});
