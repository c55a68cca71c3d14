import { defineActor, defineStream } from "@callboard/sdk";

export const replies = defineStream<string>({ type: "Reply" });

export const poet = defineActor({
  type: "Poet",
  callHistory: { maxAge: "7d" },
  perAction: { write: { tool: { description: "Writes a poem to the stream with the given key." } } },
  actions: {
    async write(ctx, key: string) {
      const out = await ctx.writeStream(replies, key);
      for (const token of ["Roses", " are", " red"]) {
        await out.write(token);
      }
    },
  },
});
