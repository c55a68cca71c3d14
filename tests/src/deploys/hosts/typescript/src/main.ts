/** The TypeScript host of the deployment test (tests/src/deploys.rs). The argument selects the version. */
import { defineActor, jsonAction, serve, to } from "@callboard/sdk";
import type { Ctx } from "@callboard/sdk";

/** A numbered call. */
interface Entry {
  readonly n: number;
  readonly amount: number;
}

/** A call that also triggers a one-way call. */
interface Tell extends Entry {
  readonly tell: Entry & { readonly key: string; readonly delay_ms: number };
}

/** The state of version 1. */
interface Total {
  total: number;
  entries: number[];
}

/** The state from version 2 on. */
interface Balance {
  balance: number;
  entries: number[];
  owner: string;
  last?: Entry;
}

const account = { type: "Account", actions: { add: jsonAction<Entry, unknown>("add") } };

function tell<State>(ctx: Ctx<State>, { key, delay_ms, n, amount }: Tell["tell"]): void {
  ctx.tell(to(account, key).add({ n, amount }), { delay: delay_ms });
}

function addTotal(ctx: Ctx<Total>, { n, amount }: Entry): unknown {
  ctx.state.total += amount;
  ctx.state.entries.push(n);
  return { version: 1 };
}

const first = defineActor({
  type: "Account",
  initial: (): Total => ({ total: 0, entries: [] }),
  actions: {
    add: (ctx, entry: Entry) => addTotal(ctx, entry),
    tell(ctx, entry: Tell) {
      tell(ctx, entry.tell);
      return addTotal(ctx, entry);
    },
    gift: (ctx, entry: Entry) => addTotal(ctx, entry),
  },
});

function addBalance(ctx: Ctx<Balance>, { n, amount }: Entry): unknown {
  ctx.state.balance += amount;
  ctx.state.entries.push(n);
  ctx.state.last = { n, amount };
  return { version: 2 };
}

function migrate({ total, ...rest }: Total): Balance {
  return { ...rest, balance: total, owner: "" };
}

const initial = (): Balance => ({ balance: 0, entries: [], owner: "" });

const actions = {
  add: (ctx: Ctx<Balance>, entry: Entry) => addBalance(ctx, entry),
  tell(ctx: Ctx<Balance>, entry: Tell) {
    tell(ctx, entry.tell);
    return addBalance(ctx, entry);
  },
};

const second = defineActor({ type: "Account", stateVersion: 1, migrate, initial, actions });

/** Version 3, whose migration reads a field that no state has. */
const third = defineActor({
  type: "Account",
  stateVersion: 2,
  migrate(old: { saldo?: { value: number } }) {
    return { ...old, balance: old.saldo!.value };
  },
  initial,
  actions,
});

/** Version 4, which restores the removed action. */
const fourth = defineActor({
  type: "Account",
  stateVersion: 1,
  migrate,
  initial,
  actions: { ...actions, gift: actions.add },
});

const versions = [first, second, third, fourth];
await serve({ actors: [versions[Number(process.argv[2]) - 1]!] });
