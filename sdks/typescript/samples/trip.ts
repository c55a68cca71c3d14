import type { SagaProgress, SagaTurn } from "@callboard/sdk";
import { defineActor, defineSaga, jsonAction } from "@callboard/sdk";

interface Booking {
  id: string;
  nights: number;
}

// The hotel stores each booking under its id. cancelIfBooked does nothing for an unknown id.
export const hotel = {
  type: "Hotel",
  actions: { book: jsonAction<Booking>("book"), cancelIfBooked: jsonAction<string>("cancelIfBooked") },
};
// The bank does the same with each charge.
const bank = {
  type: "Bank",
  actions: { charge: jsonAction<{ id: string; amount: number }>("charge"), refundIfCharged: jsonAction<string>("refundIfCharged") },
};

const booking = defineSaga<{ saga?: SagaProgress<Booking> }, Booking>({
  load: (state) => state.saga,
  save(state, progress) {
    state.saga = progress;
  },
  steps: [
    {
      name: "hotel",
      async action(ctx, data) {
        await ctx.ref(hotel, "ritz").book(data);
      },
      // This also runs if book kept failing. The hotel checks whether the booking exists.
      async compensate(ctx, data) {
        await ctx.ref(hotel, "ritz").cancelIfBooked(data.id);
      },
    },
    {
      name: "bank",
      async action(ctx, data) {
        await ctx.ref(bank, ctx.self.key).charge({ id: data.id, amount: 100 * data.nights });
      },
      async compensate(ctx, data) {
        await ctx.ref(bank, ctx.self.key).refundIfCharged(data.id);
      },
    },
  ],
});

export const trip = defineActor({
  type: "Trip",
  initial: (): { saga?: SagaProgress<Booking> } => ({}),
  actions: {
    book: (ctx, nights: number) => booking.start(ctx, { id: ctx.requestId, nights }),
    saga: (ctx, turn: SagaTurn) => booking.turn(ctx, turn),
  },
  reads: { status: (ctx) => booking.status(ctx.state) ?? "new" },
});
