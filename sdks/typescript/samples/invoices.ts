import type { Change, Client } from "@callboard/sdk";
import { defineActor } from "@callboard/sdk";

type Invoice = { customer: string; due: number };

export const invoice = defineActor({
  type: "Invoice",
  initial: (): Invoice => ({ customer: "", due: 0 }),
  indexes: { byDue: "due" },
  queries: { unpaid: "SELECT * WHERE due > :least ORDER BY due DESC" },
  log: { maxEntries: 10_000, maxAge: "720h" },
  actions: {
    update(ctx, next: Invoice) {
      ctx.state = next;
      ctx.appendLog({ due: next.due });
    },
  },
});

/** A projection with one actor per customer. */
export const debt = defineActor({
  type: "Debt",
  initial: () => ({ total: 0 }),
  sources: [{ type: "Invoice", action: "onInvoice", key: "customer" }],
  actions: {
    onInvoice(ctx, { before, after }: Change<Invoice>) {
      ctx.state.total += (after?.due ?? 0) - (before?.due ?? 0);
    },
  },
});

export async function showUnpaid(client: Client): Promise<void> {
  for await (const { rows } of client.watch(invoice, "unpaid", { least: 0 })) {
    console.log(rows.map(({ key, state }) => `${key}: ${state?.due}`));
  }
}
