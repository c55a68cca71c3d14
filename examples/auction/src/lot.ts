/** One item for sale. It accepts bids, publishes them on the channel `lot-KEY`, and is closed by a named timer. */
import { ActorError, Code, type Ctx, defineActor, to } from "@callboard/sdk";
import { z } from "zod";

import { Wallet } from "./wallet.js";

export interface LotState {
  status: "new" | "open" | "closed";
  title: string;
  closesAtMs: number;
  /** After a bid, the lot stays open for at least this long. */
  extensionMs: number;
  /** The bids, highest first. */
  bids: { bidder: string; amount: number }[];
  /** Increases with each change, so that a page can ignore an older copy that arrives late. */
  version: number;
}

const BIDS_KEPT = 20;

/**
 * Returns the caller's user name. The node sets the principal from the verified token, so the request cannot forge it.
 */
function bidderOf({ principal }: Ctx<LotState>): string {
  if (!principal?.startsWith("jwt:")) {
    throw new ActorError(Code.PERMISSION_DENIED, "NOT_A_USER", "Only signed-in users can bid.");
  }
  return principal.slice("jwt:".length);
}

function closeAt(ctx: Ctx<LotState>, atMs: number): void {
  ctx.state.closesAtMs = atMs;
  // Setting the same name again replaces the timer, in the commit that stores the bid.
  ctx.setTimer("close", to(Lot, ctx.self.key).close(), { at: new Date(atMs) });
}

function announce(ctx: Ctx<LotState>): LotState {
  ctx.state.version += 1;
  ctx.broadcast(`lot-${ctx.self.key}`, ctx.state);
  return ctx.state;
}

export const Lot = defineActor({
  type: "Lot",
  initial: (): LotState => ({ status: "new", title: "", closesAtMs: 0, extensionMs: 0, bids: [], version: 0 }),
  schemas: {
    actions: {
      open: { argument: z.object({ title: z.string().max(200), durationMs: z.int().positive(), extensionMs: z.int().min(0) }) },
      bid: { argument: z.object({ amount: z.int().positive() }) },
    },
  },
  indexes: { byStatus: "status, closesAtMs" },
  // The node answers this query from the index, without calling any lot.
  queries: { openLots: "SELECT _key, title, bids WHERE status = 'open' ORDER BY closesAtMs LIMIT 50" },
  perAction: { close: { internal: true } },
  actions: {
    open(ctx, { title, durationMs, extensionMs }) {
      if (ctx.state.status !== "new") {
        throw new ActorError(Code.ALREADY_EXISTS, "ALREADY_OPENED", "This lot has been opened before.");
      }
      Object.assign(ctx.state, { status: "open", title, extensionMs });
      closeAt(ctx, ctx.now().getTime() + durationMs);
      return announce(ctx);
    },

    async bid(ctx, { amount }) {
      const bidder = bidderOf(ctx);
      const lot = ctx.self.key;
      const now = ctx.now().getTime();
      const [highest] = ctx.state.bids;
      // Check the time as well as the status. The timer that closes the lot runs late if no host was connected when it
      // was due.
      if (ctx.state.status !== "open" || now >= ctx.state.closesAtMs) {
        throw new ActorError(Code.FAILED_PRECONDITION, "NOT_OPEN", "This lot is not open.");
      }
      if (highest && amount <= highest.amount) {
        throw new ActorError(Code.FAILED_PRECONDITION, "TOO_LOW", `Bid more than ${highest.amount}.`);
      }

      await ctx.ref(Wallet, bidder).hold({ lot, amount });
      if (highest && highest.bidder !== bidder) {
        ctx.tell(to(Wallet, highest.bidder).release({ lot, amount: highest.amount }));
      }
      ctx.state.bids = [{ bidder, amount }, ...ctx.state.bids].slice(0, BIDS_KEPT);
      if (now + ctx.state.extensionMs > ctx.state.closesAtMs) {
        closeAt(ctx, now + ctx.state.extensionMs);
      }
      return announce(ctx);
    },

    close(ctx) {
      if (ctx.state.status !== "open") {
        return;
      }
      ctx.state.status = "closed";
      const [winner] = ctx.state.bids;
      if (winner) {
        ctx.tell(to(Wallet, winner.bidder).charge({ lot: ctx.self.key, amount: winner.amount }));
      }
      announce(ctx);
    },
  },
  reads: {
    show: (ctx) => ctx.state,
  },
});
