import { defineActor, jsonAction, to } from "@callboard/sdk";

const shipments = { type: "sink.shipments", actions: { emit: jsonAction<{ order: string }, void>("emit") } };

export const order = defineActor({
  type: "Order",
  actions: {
    ship(ctx) {
      ctx.tell(to(shipments).emit({ order: ctx.self.key }));
    },
  },
});
