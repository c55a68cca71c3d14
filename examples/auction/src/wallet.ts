/** A user's money. The key is the subject of the user's token. */
import { ActorError, Code, type Ctx, defineActor } from "@callboard/sdk";

import { bank } from "./bank.js";

interface State {
  /** Null until the wallet is first used. */
  balance: number | null;
  /** The user's highest bid on each lot, reserved until the user is outbid or wins. */
  holds: Bid[];
  /** Increases with each change, so that a page can ignore an older copy that arrives late. */
  version: number;
}

interface Bid {
  lot: string;
  amount: number;
}

export interface WalletView {
  balance: number;
  held: number;
  version: number;
}

const sum = (holds: Bid[]): number => holds.reduce((total, { amount }) => total + amount, 0);

async function view(ctx: Ctx<State>): Promise<WalletView> {
  ctx.state.balance ??= await bank.openingBalance(ctx.self.key);
  return { balance: ctx.state.balance, held: sum(ctx.state.holds), version: ctx.state.version };
}

async function announce(ctx: Ctx<State>): Promise<void> {
  ctx.state.version += 1;
  ctx.broadcast(`wallet-${ctx.self.key}`, await view(ctx));
}

export const Wallet = defineActor({
  type: "Wallet",
  initial: (): State => ({ balance: null, holds: [], version: 0 }),
  // These actions are internal, so only other actors can move money, regardless of the access rules.
  perAction: { hold: { internal: true }, release: { internal: true }, charge: { internal: true } },
  actions: {
    show: (ctx) => view(ctx),

    /** Reserves the amount of a bid, replacing the user's earlier bid on that lot. */
    async hold(ctx, bid: Bid) {
      const others = ctx.state.holds.filter(({ lot }) => lot !== bid.lot);
      const available = (await view(ctx)).balance - sum(others);
      if (bid.amount > available) {
        throw new ActorError(Code.FAILED_PRECONDITION, "INSUFFICIENT_FUNDS", `You can bid at most ${available}.`);
      }
      ctx.state.holds = [...others, bid];
      await announce(ctx);
    },

    async release(ctx, bid: Bid) {
      // A release can arrive after the user's next bid on the lot, so it must match the amount too.
      ctx.state.holds = ctx.state.holds.filter(({ lot, amount }) => lot !== bid.lot || amount !== bid.amount);
      await announce(ctx);
    },

    async charge(ctx, bid: Bid) {
      ctx.state.balance = (await view(ctx)).balance - bid.amount;
      ctx.state.holds = ctx.state.holds.filter(({ lot }) => lot !== bid.lot);
      await announce(ctx);
    },
  },
});
