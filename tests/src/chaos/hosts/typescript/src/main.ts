/**
 * The chaos test's actors in TypeScript. They behave like those in tests/src/chaos/host.rs. Ledgers deliberately do not
 * deduplicate adds, because the server must guarantee that each is applied once.
 */
import { defineActor, serve } from "@callboard/sdk";
import type { Ctx } from "@callboard/sdk";

/** A short idle timeout, so that actors are constantly deactivated and reactivated. All hosts use this value. */
const IDLE = "2s";

/** The snapshot interval of the tallies. */
const SAVE = "1s";

/** The upper bound of a counter's random `life` id. Every language can represent such numbers exactly. */
const INCARNATION_ID_MAX = 2 ** 52;

interface LedgerState {
  total: number;
  entries: [add: number, amount: number][];
}

const ledger = defineActor({
  type: "ChaosLedger",
  initial: (): LedgerState => ({ total: 0, entries: [] }),
  idleTimeout: IDLE,
  actions: {
    add(ctx, { add, amount }: { add: number; amount: number }) {
      ctx.state.total += amount;
      ctx.state.entries.push([add, amount]);
      return { count: ctx.state.entries.length, total: ctx.state.total };
    },
  },
  reads: {
    read: (ctx) => ({ count: ctx.state.entries.length, total: ctx.state.total }),
  },
});

const register = defineActor({
  type: "ChaosRegister",
  initial: () => ({ value: 0 }),
  idleTimeout: IDLE,
  actions: {
    write(ctx, { value }: { value: number }) {
      ctx.state.value = value;
    },
    swap(ctx, { expected, value }: { expected: number; value: number }) {
      const swapped = ctx.state.value === expected;
      if (swapped) {
        ctx.state.value = value;
      }
      return { swapped };
    },
  },
  reads: {
    read: (ctx) => ({ value: ctx.state.value }),
  },
});

interface CounterState {
  life: number;
  count: number;
}

function count(ctx: Ctx<CounterState>) {
  if (ctx.state.life === 0) {
    ctx.state.life = 1 + Math.floor(Math.random() * (INCARNATION_ID_MAX - 1));
  }
  ctx.state.count += 1;
  return { epoch: Number(ctx.fencingToken.epoch), life: ctx.state.life, count: ctx.state.count };
}

const counter = defineActor({
  type: "ChaosCounter",
  initial: (): CounterState => ({ life: 0, count: 0 }),
  durability: "volatile",
  idleTimeout: IDLE,
  actions: { count },
});

const tally = defineActor({
  type: "ChaosTally",
  initial: (): CounterState => ({ life: 0, count: 0 }),
  durability: "snapshot",
  idleTimeout: IDLE,
  snapshotInterval: SAVE,
  actions: { count },
});

await serve({ actors: [ledger, register, counter, tally] });
