// The actor types with queries and logs: one with a proto, and one with JSON.
import { once } from "node:events";

import { ActorError, Code, defineActor } from "@callboard/sdk";

import { LotActor } from "./build/lots/lots_actor.js";

export class Lot extends LotActor {
  offer(ctx, { title, seller, price }) {
    return Object.assign(ctx.state, { title, seller, price, status: "open" });
  }

  bid(ctx, { price }) {
    return Object.assign(ctx.state, { price });
  }
}

/** Lets a test observe and release the actions `hold` and `endless`. */
export const gate = new EventTarget();

export const Item = defineActor({
  type: "Item",
  initial: () => ({ aisle: "", price: 0, notes: [] }),
  indexes: { byAisle: "aisle, price" },
  queries: {
    inAisle: "SELECT _key, price WHERE aisle = :aisle ORDER BY price",
    cheap: "SELECT * WHERE aisle IN :aisles AND price <= :most",
  },
  actions: {
    set: (ctx, fields) => void Object.assign(ctx.state, fields),
    echo: (_, value) => value,
    note(ctx, value) {
      ctx.appendLog(value);
      return ctx.state.notes.push(value);
    },
    refuse() {
      throw new ActorError(Code.FAILED_PRECONDITION, "SOLD", "It is sold.");
    },
    async hold() {
      gate.dispatchEvent(new Event("held"));
      await once(gate, "release");
      return "released";
    },
    async *notes(ctx) {
      ctx.setReplyMetadata("x-notes", "all");
      yield* ctx.state.notes;
    },
    async *stall(ctx) {
      yield "begun";
      await once(ctx.signal, "abort");
    },
    async *endless(_, bytes) {
      try {
        for (gate.sent = 0; gate.sent < 5_000; gate.sent++) {
          yield "x".repeat(bytes);
        }
      } finally {
        gate.dispatchEvent(new Event("ended"));
      }
    },
  },
});

/** A type whose mailbox overflows at once, so that the node refuses some calls of a burst. */
export const Narrow = defineActor({
  type: "Narrow",
  mailboxLimit: 2,
  initial: () => ({ count: 0 }),
  actions: { next: (ctx) => ctx.state.count++ },
});
