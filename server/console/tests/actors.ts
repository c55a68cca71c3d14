// The actors of a small test shop, with faults for an operator to find.
import { once } from "node:events";

import { ActorError, Code, type Ctx, defineActor, defineChannel, to } from "@callboard/sdk";

import { StockActor, type StockCtx } from "./gen/stock_actor.js";
import type { Delivery } from "./gen/stock_pb.js";

export const orders = defineChannel<{ cart: string; items: number }>("orders");

/** Simulated external state, which tests change while they run. */
export const world = { mailWorks: false, sent: [] as string[] };

export const Mailer = defineActor({
  type: "Mailer",
  initial: () => ({ sent: 0 }),
  channels: { orders: "note" },
  perAction: { send: { retry: { attempts: 1 } } },
  actions: {
    send(ctx, { address }: { address: string }) {
      if (!world.mailWorks) throw new Error(`The mail server refused ${address}`);
      world.sent.push(address);
      ctx.state.sent += 1;
    },
    note() {},
    digest(ctx) {
      ctx.state.sent += 1;
    },
  },
});

export const Cart = defineActor({
  type: "Cart",
  history: { revisions: 100 },
  initial: () => ({ currency: "EUR", items: {} as Record<string, number> }),
  actions: {
    add(ctx, { item, count }: { item: string; count: number }) {
      ctx.state.items[item] = (ctx.state.items[item] ?? 0) + count;
      ctx.tags.last = item;
      return ctx.state;
    },
    order(ctx) {
      ctx.broadcast(orders, { cart: ctx.self.key, items: Object.keys(ctx.state.items).length });
    },
    remind(ctx, addresses: string[]) {
      for (const address of addresses) ctx.tell(to(Mailer, "out").send({ address }));
    },
  },
  reads: {
    async *each(ctx) {
      yield* Object.keys(ctx.state.items);
    },
  },
});

function feeOf(currency: string): number {
  const fees: Record<string, { cents: number }> = { EUR: { cents: 25 } };
  return fees[currency].cents;
}

export const Payment = defineActor({
  type: "Payment",
  turnTimeout: "1h",
  initial: () => ({ cents: 0 }),
  actions: {
    charge: (ctx, { cents, currency }: { cents: number; currency: string }) => (ctx.state.cents += cents + feeOf(currency)),
    async settle(ctx) {
      await once(ctx.signal, "abort");
    },
  },
});

export class Stock extends StockActor {
  override takeIn(ctx: StockCtx, { pieces, supplier }: Delivery) {
    ctx.state.pieces += pieces;
    if (!ctx.state.suppliers.includes(supplier)) ctx.state.suppliers.push(supplier);
    return ctx.state;
  }
}

export const shop = [Cart, Mailer, Payment, Stock];

/** Stores, publishes or throws any text that it receives. */
export const Note = defineActor({
  type: "Note",
  history: { revisions: 10 },
  initial: () => ({ text: "" }),
  perAction: { crash: { retry: { attempts: 1 } } },
  actions: {
    write(ctx, text: string) {
      ctx.state.text = text;
      ctx.tags.text = text.slice(0, 200);
      ctx.broadcast("notes", text);
    },
    crash(_, text: string) {
      throw new Error(text);
    },
    crashLater(ctx, text: string) {
      ctx.tell(to(Note, ctx.self.key).crash(text));
    },
    refuse(_, text: string) {
      throw new ActorError(Code.UNAUTHENTICATED, "NOT_YOU", text);
    },
  },
});

/** The calls that Echo has received, in order. */
export const echoed: { key: string; argument: unknown }[] = [];

export const Echo = defineActor({
  type: "Echo",
  initial: () => ({}),
  actions: {
    say(ctx, argument: object) {
      echoed.push({ key: ctx.self.key, argument });
      return "heard";
    },
  },
});

export const Ledger = defineActor({
  type: "Ledger",
  history: { revisions: 10 },
  initial: () => ({ rows: [] as { id: number; text: string }[] }),
  actions: {
    fill(ctx, rows: number) {
      ctx.state.rows = Array.from({ length: rows }, (_, id) => ({ id, text: "x".repeat(80) }));
    },
    amend(ctx, id: number) {
      ctx.state.rows[id].text = "amended";
    },
  },
});

export const Wide = defineActor({
  type: "Wide",
  initial: () => ({}),
  actions: Object.fromEntries(Array.from({ length: 256 }, (_, at) => [`step${at + 1}`, (_: Ctx<object>) => at + 1])),
});

/** Has a timer, a delayed tell, an internal action, a declared error and a crash. */
export const Lot = defineActor({
  type: "Lot",
  initial: () => ({ open: true }),
  perAction: { close: { internal: true } },
  actions: {
    close(ctx) {
      ctx.state.open = false;
    },
    start(ctx) {
      ctx.state.open = true;
      ctx.setTimer("deadline", to(Lot, ctx.self.key).close(), { delay: "1h" });
      ctx.tell(to(Mailer, "seller").digest(), { delay: "2h" });
    },
    bid() {
      throw new ActorError(Code.FAILED_PRECONDITION, "TOO_LOW", "The bid is too low.");
    },
    crash() {
      throw new TypeError("boom");
    },
  },
});

const ORDER_SCHEMA = {
  type: "object",
  properties: { item: { type: "string" }, count: { type: "integer", minimum: 1 }, size: { $ref: "#/$defs/size" } },
  $defs: { size: { enum: ["small", "large"] } },
};

/** A validator that implements the Standard Schema interface and provides a JSON Schema, as Zod's validators do. */
const order = {
  "~standard": {
    version: 1 as const,
    vendor: "console-tests",
    validate: (value: unknown) => ({ value }),
    jsonSchema: { input: () => ORDER_SCHEMA, output: () => ORDER_SCHEMA },
  },
};

export const Kiosk = defineActor({
  type: "Kiosk",
  schemas: { actions: { order: { argument: order } } },
  initial: () => ({}),
  actions: { order: (_, argument) => argument },
});
