/**
 * An order, implemented as a saga over an item's stock (a Python actor) and a customer's purse (a Java actor). Either
 * the goods are reserved, paid for and sent, or every completed step is compensated.
 */
import { ActorError, Code, defineActor, defineSaga, jsonAction, type SagaProgress, type SagaTurn } from "@callboard/sdk";

/** The stock of one item; see ../../stock. */
export const stock = {
  type: "Stock",
  actions: {
    reserve: jsonAction<{ order: string; count: number }, void>("reserve"),
    release: jsonAction<{ order: string }, void>("release"),
    send: jsonAction<{ order: string; address: string }, void>("send"),
  },
};

/** The purse of one customer; see ../../payment. */
export const payment = {
  type: "Payment",
  actions: {
    charge: jsonAction<{ order: string; amount: number }, void>("charge"),
    refund: jsonAction<{ order: string }, void>("refund"),
  },
};

/** A customer's order request. */
export interface Wish {
  customer: string;
  item: string;
  count: number;
  price: number;
  address: string;
}

/** The data that the saga's steps share. */
interface OrderData extends Wish {
  /** The names of the completed steps, oldest first. Compensations have the prefix "undo". */
  did: string[];
}

interface OrderState {
  saga?: SagaProgress<OrderData>;
}

const saga = defineSaga<OrderState, OrderData>({
  load: (state) => state.saga,
  save(state, progress) {
    state.saga = progress;
  },
  steps: [
    {
      name: "reserve",
      async action(ctx, data) {
        await ctx.ref(stock, data.item).reserve({ order: ctx.self.key, count: data.count });
        data.did.push("reserve");
      },
      async compensate(ctx, data) {
        await ctx.ref(stock, data.item).release({ order: ctx.self.key });
        data.did.push("undo reserve");
      },
    },
    {
      name: "charge",
      async action(ctx, data) {
        await ctx.ref(payment, data.customer).charge({ order: ctx.self.key, amount: data.count * data.price });
        data.did.push("charge");
      },
      async compensate(ctx, data) {
        await ctx.ref(payment, data.customer).refund({ order: ctx.self.key });
        data.did.push("undo charge");
      },
    },
    {
      // Sending cannot be compensated, so it is the last step.
      name: "send",
      async action(ctx, data) {
        await ctx.ref(stock, data.item).send({ order: ctx.self.key, address: data.address });
        data.did.push("send");
      },
    },
  ],
});

export const order = defineActor({
  type: "Order",
  initial: (): OrderState => ({}),
  actions: {
    /** Places the order. Returns once the saga is stored, after which it is certain to complete or be compensated. */
    place(ctx, wish: Wish) {
      if (!(Number.isInteger(wish.count) && wish.count > 0 && wish.price >= 0)) {
        throw new ActorError(Code.INVALID_ARGUMENT, "NO_ORDER", "Order needs a count >= 1 and a price >= 0.");
      }
      if (ctx.state.saga !== undefined) {
        throw new ActorError(Code.ALREADY_EXISTS, "ORDER_PLACED", "This order is already placed. Use a new key.");
      }
      saga.start(ctx, { ...wish, did: [] });
    },

    /** Runs one step; only the order itself calls it. */
    saga: (ctx, turn: SagaTurn) => saga.turn(ctx, turn),
  },
  reads: {
    /** Returns the order's status, its completed steps, and the reason if it was compensated. */
    status(ctx) {
      const progress = ctx.state.saga;
      return { status: progress?.status ?? "new", did: progress?.data.did ?? [], why: progress?.error?.reason ?? null };
    },
  },
});
