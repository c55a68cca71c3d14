import { ActorError, Code, defineActor } from "@callboard/sdk";

/** The stock of one item. `reserved` has the quantity of each order that has not shipped. */
export const stock = defineActor({
  type: "Stock",
  initial: () => ({ available: 0, reserved: [] as { order: string; quantity: number }[] }),
  actions: {
    add(ctx, quantity: number) {
      ctx.state.available += quantity;
    },
    reserve(ctx, reservation: { order: string; quantity: number }) {
      if (reservation.quantity > ctx.state.available) {
        throw new ActorError(Code.FAILED_PRECONDITION, "OUT_OF_STOCK", `Only ${ctx.state.available} of ${reservation.quantity} items are available`);
      }
      ctx.state.available -= reservation.quantity;
      ctx.state.reserved.push(reservation);
    },
    /** This is a compensation, so it must be harmless if the order has reserved nothing. */
    release(ctx, order: string) {
      ctx.state.available += ctx.state.reserved.find((it) => it.order === order)?.quantity ?? 0;
      ctx.state.reserved = ctx.state.reserved.filter((it) => it.order !== order);
    },
    ship(ctx, order: string) {
      ctx.state.reserved = ctx.state.reserved.filter((it) => it.order !== order);
    },
  },
});
