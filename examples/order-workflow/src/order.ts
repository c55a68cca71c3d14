import { ActorError, Code, defineWorkflow, jsonValue, to } from "@callboard/sdk";

import type { Mail, Payments } from "./services.js";
import { stock } from "./stock.js";

export interface Order {
  customer: string;
  item: string;
  quantity: number;
  cents: number;
}

export function defineWorkflows(payments: Payments, mail: Mail) {
  const notify = defineWorkflow({
    name: "Notify",
    async run(wf, { customer, text }: { customer: string; text: string }) {
      await wf.step("send", () => mail.send(customer, text));
    },
  });

  const order = defineWorkflow({
    name: "Order",
    signals: { shipped: jsonValue<string>() },
    async run(wf, { customer, item, quantity, cents }: Order) {
      if (![quantity, cents].every((value) => Number.isSafeInteger(value) && value > 0)) {
        throw new ActorError(Code.INVALID_ARGUMENT, "INVALID_ORDER", "quantity and cents must be positive integers");
      }
      await wf.limit("open-orders", { key: customer, concurrency: 2 });

      const shelf = to(stock, item);
      await wf.call("reserve", shelf.reserve({ order: wf.id, quantity }), { undo: () => shelf.release(wf.id) });
      // The refund uses the order's id, so it also finds a charge whose reply was lost.
      await wf.step("charge", (step) => payments.charge(wf.id, cents, step.idempotencyKey), { undo: () => payments.refund(wf.id) });

      const shipping = await wf.race("shipping", {
        shipped: (wf) => wf.signal("shipped"),
        late: (wf) => wf.sleep("deadline", "3d"),
      });
      if (shipping.winner === "late") {
        throw new ActorError(Code.ABORTED, "NOT_SHIPPED", "The order was not shipped within 3 days");
      }
      await wf.call("ship", shelf.ship(wf.id));

      // An uncaught error would refund an order that has already shipped.
      const notified = await wf.child("notify", notify, { customer, text: `Parcel ${shipping.value} has shipped` }).then(
        () => true,
        () => false,
      );
      return { parcel: shipping.value, notified };
    },
  });

  return { order, notify };
}
