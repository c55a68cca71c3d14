/** Tests that a saga either completes or compensates all of its steps, under any failure or crash. */
import assert from "node:assert/strict";
import { test } from "node:test";

import type { Ctx, SagaProgress, SagaTurn } from "@callboard/sdk";
import { ActorError, CallboardError, Code, defineActor, defineSaga, jsonAction } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

interface Trip {
  days: number;
  notes: string[];
}

interface Travel {
  saga?: SagaProgress<Trip>;
}

const STEPS = ["flight", "hotel", "car"] as const;
type Step = (typeof STEPS)[number];

const counter = {
  type: "Counter",
  actions: { add: jsonAction<number, number>("add"), take: jsonAction<number, number>("take") },
};

/** Keeps a saga's progress in the field `saga` of the state. */
const storage = {
  load: <Data>(state: { saga?: SagaProgress<Data> }) => state.saga,
  save: <Data>(state: { saga?: SagaProgress<Data> }, progress: SagaProgress<Data>) => void (state.saga = progress),
};

/** The failures that a test injects. */
let trouble: (step: Step, undo: boolean) => void = () => undefined;

const travel = defineSaga<Travel, Trip>({
  ...storage,
  steps: STEPS.map((name) => ({
    name,
    async action(ctx: Ctx<Travel>, data: Trip) {
      data.notes.push(`${name} ${String(await ctx.ref(counter, name).add(data.days))}`);
      ctx.tags[name] = ctx.idempotencyKey.replace(/^[^/]*/, "ID");
      ctx.tell({ target: { system: "", type: "Log", key: name }, action: jsonAction("note"), argument: undefined });
      trouble(name, false);
    },
    async compensate(ctx: Ctx<Travel>, data: Trip) {
      await ctx.ref(counter, name).take(data.days);
      trouble(name, true);
    },
  })),
});

const traveller = defineActor({
  type: "Traveller",
  initial: (): Travel => ({}),
  actions: {
    book: (ctx, days: number) => travel.start(ctx, { days, notes: [] }),
    saga: (ctx, turn: SagaTurn) => travel.turn(ctx, turn),
    resume: (ctx) => travel.resume(ctx),
  },
  reads: { status: (ctx) => travel.status(ctx.state) ?? null },
});

/** Counters that apply each request id once, as durable actors do, and record their calls. */
class Counters {
  readonly totals: Record<string, number> = {};
  readonly ids: string[] = [];
  readonly #outcomes = new Map<string, () => number>();
  /** Injects a failure before or after a call is applied. */
  fault: (action: "add" | "take", key: string, when: "before" | "after") => void = () => undefined;

  /** Sets `fault` to run `fail` for one action of one counter. */
  failAt(action: "add" | "take", key: string, when: "before" | "after", fail: () => void): void {
    this.fault = (...now) => (now.join() === [action, key, when].join() ? fail() : undefined);
  }

  stubs() {
    const apply =
      (action: "add" | "take", sign: number) =>
      (amount: number, { key }: { key: string }, { requestId }: { requestId: string }): number => {
        this.ids.push(requestId.replace(/^[^/]*/, "ID"));
        const id = `${key} ${requestId}`;
        if (!this.#outcomes.has(id)) {
          this.#outcomes.set(id, this.#run(action, key, sign * amount));
          this.fault(action, key, "after");
        }
        return (this.#outcomes.get(id) as () => number)();
      };
    return { add: apply("add", 1), take: apply("take", -1) };
  }

  #run(action: "add" | "take", key: string, amount: number): () => number {
    try {
      this.fault(action, key, "before");
    } catch (error) {
      // An error from the actor's code is stored as the call's outcome. An error from Callboard is not.
      if (error instanceof ActorError ? error.retry === "never" : !(error instanceof CallboardError)) {
        return () => {
          throw error;
        };
      }
      throw error;
    }
    const total = (this.totals[key] ?? 0) + amount;
    this.totals[key] = total;
    return () => total;
  }
}

function staged(counters = new Counters()) {
  trouble = () => undefined;
  const kit = TestKit.of(traveller, "t");
  kit.stub(counter, counters.stubs());
  return { kit, counters };
}

type Kit = ReturnType<typeof staged>["kit"];
type Fault = "before-commit" | "after-commit" | undefined;

/** Delivers all of the coordinator's calls to itself, with a fault in each turn. */
async function settle(kit: Kit, fault: Fault): Promise<string | null> {
  for (let seconds = 0; seconds < 150; seconds += 1) {
    await kit.deliver(fault === undefined ? {} : { fault });
    const status = await kit.status();
    if (status !== "running" && status !== "compensating") {
      return status;
    }
    await kit.clock.advance("1s");
  }
  return kit.status();
}

const refusal = (): never => {
  throw new ActorError(Code.FAILED_PRECONDITION, "SOLD_OUT", "Nothing is left.");
};
const crashed = (): never => {
  throw new TypeError("fetch failed");
};
const busy = (): never => {
  throw new ActorError(Code.UNAVAILABLE, "BUSY", "Later, please.", { tryAgain: "3s" });
};
const unknown = (): never => {
  throw new CallboardError(Code.UNAVAILABLE, "OUTCOME_UNKNOWN", "Nobody knows.", { retry: "same-id" });
};

/** Throws on the first few calls. */
function times(count: number, error: () => never): () => void {
  let left = count;
  return () => {
    if (left > 0) {
      left -= 1;
      error();
    }
  };
}

for (const fault of [undefined, "before-commit", "after-commit"] as const) {
  const crash = fault === undefined ? "without a crash" : `with a crash ${fault.replace("-", " the ")} of each turn`;

  test(`a saga does all of its steps, ${crash}`, async () => {
    const { kit, counters } = staged();
    const id = await kit.book(3);
    assert.equal(await settle(kit, fault), "done");
    assert.deepEqual(counters.totals, { flight: 3, hotel: 3, car: 3 });
    assert.deepEqual(kit.state.saga?.data.notes, ["flight 3", "hotel 3", "car 3"]);
    assert.equal(kit.state.saga?.id, id);
    assert.deepEqual(kit.tags, { flight: "ID/flight", hotel: "ID/hotel", car: "ID/car" });
    const notes = kit.effects.filter(({ action }) => action === "note").map(({ target }) => target.key);
    assert.deepEqual(notes, [...STEPS]);
  });

  STEPS.forEach((step, place) => {
    test(`a rejection of ${step} compensates the earlier steps, ${crash}`, async () => {
      const { kit, counters } = staged();
      counters.failAt("add", step, "before", refusal);
      await kit.book(3);
      assert.equal(await settle(kit, fault), "compensated");
      assert.deepEqual(counters.totals, Object.fromEntries(STEPS.slice(0, place).map((name) => [name, 0])));
      const { error } = kit.state.saga ?? {};
      assert.deepEqual([error?.step, error?.reason], [step, "SOLD_OUT"]);
      assert.deepEqual(Object.keys(kit.tags), STEPS.slice(0, place), "the failed step left no tag");
      const taken = counters.ids.filter((asked) => asked.includes("undo"));
      const backwards = STEPS.slice(0, place).reverse().map((name) => `ID/${name}/undo/0`);
      assert.deepEqual([...new Set(taken)], backwards);
    });

    test(`a step ${step} of unknown outcome is applied once, ${crash}`, async () => {
      const { kit, counters } = staged();
      counters.failAt("add", step, "after", times(2, unknown));
      await kit.book(3);
      assert.equal(await settle(kit, fault), "done");
      assert.deepEqual(counters.totals, { flight: 3, hotel: 3, car: 3 });
    });

    test(`a bug in ${step} also compensates that step, ${crash}`, async () => {
      const { kit, counters } = staged();
      trouble = (name, undo) => {
        if (name === step && !undo) {
          throw new Error("boom");
        }
      };
      await kit.book(3);
      assert.equal(await settle(kit, fault), "compensated");
      assert.deepEqual(counters.totals, Object.fromEntries(STEPS.slice(0, place + 1).map((name) => [name, 0])));
      assert.equal(kit.state.saga?.error?.reason, "ACTION_ERROR");
      // The failed attempts left no changes in the coordinator. Their changes to the called actor were compensated.
      assert.deepEqual(Object.keys(kit.tags), STEPS.slice(0, place));
      assert.equal(kit.state.saga?.data.notes.length, place);
      assert.equal(kit.effects.filter(({ action }) => action === "note").length, place);
    });
  });

  test(`a call that crashed or returned a retryable error is retried, ${crash}`, async () => {
    for (const [error, id] of [[crashed, "ID/hotel/0/2"], [busy, "ID/hotel/0"]] as const) {
      const { kit, counters } = staged();
      counters.failAt("add", "hotel", "before", times(2, error));
      await kit.book(3);
      assert.equal(await settle(kit, fault), "done");
      assert.deepEqual(counters.totals, { flight: 3, hotel: 3, car: 3 });
      assert.equal(counters.ids.filter((asked) => asked.startsWith("ID/hotel")).at(-1), id);
    }
  });

  test(`a step whose called actor always crashes is also compensated, ${crash}`, async () => {
    const { kit, counters } = staged();
    counters.failAt("add", "hotel", "before", crashed);
    await kit.book(3);
    assert.equal(await settle(kit, fault), "compensated");
    assert.deepEqual(counters.totals, { flight: 0, hotel: -3 }, "the hotel was asked to take back whatever it had done");
    assert.equal(kit.state.saga?.error?.reason, "ACTION_ERROR");
  });

  test(`a compensation that is refused twice is tried again, ${crash}`, async () => {
    const { kit, counters } = staged();
    const refuse = times(2, refusal);
    counters.fault = (action, key, when) => {
      if (key === "car" && when === "before") {
        refusal();
      }
      if (action === "take" && key === "flight" && when === "before") {
        refuse();
      }
    };
    await kit.book(3);
    assert.equal(await settle(kit, fault), "compensated");
    assert.deepEqual(counters.totals, { flight: 0, hotel: 0 });
    assert.equal(kit.state.saga?.error?.step, "car");
    assert.ok(counters.ids.includes("ID/flight/undo/0/2"), counters.ids.join());
  });

  test(`a compensation that cannot succeed ends the saga as failed, until it is resumed, ${crash}`, async () => {
    const { kit, counters } = staged();
    let broken = true;
    counters.fault = (action, key, when) => {
      if (key === "car" && when === "before") {
        refusal();
      }
      if (broken && action === "take" && key === "hotel" && when === "before") {
        refusal();
      }
    };
    await kit.book(3);
    assert.equal(await settle(kit, fault), "failed");
    assert.deepEqual(counters.totals, { flight: 3, hotel: 3 });
    assert.equal(kit.state.saga?.error?.step, "hotel");
    broken = false;
    await kit.resume();
    assert.equal(await settle(kit, fault), "compensated");
    assert.deepEqual(counters.totals, { flight: 0, hotel: 0 });
  });
}

test("a step waits for its calls, so an unawaited ActorError starts compensation", async () => {
  const hasty = defineSaga<Travel, Trip>({
    ...storage,
    steps: [
      {
        name: "bank",
        action(ctx) {
          // The call is deliberately not awaited. The `catch` only keeps an unhandled rejection from ending the test.
          ctx.ref(counter, "bank").add(500).catch(() => undefined);
        },
      },
    ],
  });
  const payer = defineActor({
    type: "Payer",
    initial: (): Travel => ({}),
    actions: { pay: (ctx) => hasty.start(ctx, { days: 1, notes: [] }), saga: (ctx, turn: SagaTurn) => hasty.turn(ctx, turn) },
  });
  const kit = TestKit.of(payer, "p");
  kit.stub(counter, {
    async add() {
      // Like a real actor, the stub replies after the step's function has returned.
      await new Promise(setImmediate);
      throw new ActorError(Code.FAILED_PRECONDITION, "DECLINED", "No money.");
    },
  });
  await kit.pay();
  await kit.deliver();
  assert.deepEqual([kit.state.saga?.status, kit.state.saga?.error?.reason], ["compensated", "DECLINED"]);
});

test("a late turn and a repeated one do nothing", async () => {
  const { kit, counters } = staged();
  const saga = await kit.book(1);
  await kit.deliver();
  await kit.saga({ saga, turn: 1 });
  await kit.saga({ saga, turn: 2 });
  await kit.saga({ saga: "another", turn: 3 });
  assert.deepEqual(counters.totals, { flight: 1, hotel: 1, car: 1 });
  assert.equal(await kit.status(), "done");
});

test("the watchdog reschedules a lost turn", async () => {
  const { kit, counters } = staged();
  await kit.book(1);
  // The turn times out before its action ends. Its changes are discarded, and its call is not delivered again.
  const hang = new Promise<never>(() => undefined);
  const stubs = counters.stubs();
  let hung = 0;
  kit.stub(counter, {
    ...stubs,
    add: (amount, target, call) => {
      const total = stubs.add(amount, target, call);
      // A node abandons a turn after three attempts.
      if (hung < 3) {
        hung += 1;
        return hang;
      }
      return total;
    },
  });
  const delivering = kit.deliver();
  await new Promise((resolve) => setImmediate(resolve));
  await kit.clock.advance("91s");
  await delivering;
  assert.deepEqual(kit.deadLetters.map(({ error }) => error.reason), ["TURN_CRASHED_HOST"]);
  await kit.clock.advance("1m");
  assert.equal(await settle(kit, undefined), "done");
  assert.deepEqual(counters.totals, { flight: 1, hotel: 1, car: 1 });
  await kit.clock.advance("5m");
  assert.equal(await kit.deliver(), 0, "no watch is left");
});

test("a saga cannot be started while it is running", async () => {
  const { kit } = staged();
  await kit.book(1);
  await assert.rejects(kit.book(1), { reason: "SAGA_RUNNING" });
  await assert.rejects(kit.resume(), { reason: "SAGA_NOT_FAILED" });
  assert.equal(await settle(kit, undefined), "done");
  await kit.book(2);
  assert.equal(await settle(kit, undefined), "done");
  assert.equal(kit.state.saga?.data.days, 2);
});

test("a saga without steps, or with two of one name, is refused", () => {
  assert.throws(() => defineSaga<Travel, Trip>({ ...storage, steps: [] }), TypeError);
  const step = { name: "one", action: () => undefined };
  assert.throws(() => defineSaga<Travel, Trip>({ ...storage, steps: [step, step] }), TypeError);
});

/** Creates a coordinator from another code version with the given steps. */
function version(steps: readonly { name: string; formerly?: string[] }[], add: (ctx: Ctx<Travel>, name: string) => unknown) {
  const saga = defineSaga<Travel, Trip>({
    ...storage,
    steps: steps.map((step) => ({ ...step, action: async (ctx: Ctx<Travel>) => void (await add(ctx, step.name)) })),
  });
  return defineActor({
    type: "Traveller",
    initial: (): Travel => ({}),
    actions: { book: (ctx) => saga.start(ctx, { days: 1, notes: [] }), saga: (ctx, turn: SagaTurn) => saga.turn(ctx, turn) },
    reads: { status: (ctx) => saga.status(ctx.state) ?? null },
  });
}

test("a saga waits at an unknown step, and continues on a host that defines it, even under a new name", async () => {
  const ids: string[] = [];
  const stubs = {
    add: (_days: number, _target: unknown, { requestId }: { requestId: string }) => {
      ids.push(requestId.replace(/^[^/]*/, "ID"));
      return 1;
    },
  };
  const call = (ctx: Ctx<Travel>, name: string): unknown => ctx.ref(counter, name).add(1);
  const newer = TestKit.of(version([{ name: "insure" }], () => Promise.reject(new Error("not yet"))), "t");
  await newer.book();
  await newer.deliver();
  const stored = { state: newer.state };

  const older = TestKit.of(version([{ name: "flight" }], call), "t", { stored });
  older.stub(counter, stubs);
  const { id: saga, turn } = newer.state.saga as SagaProgress<Trip>;
  await older.saga({ saga, turn });
  await older.saga({ saga, watch: turn });
  assert.deepEqual(older.state, newer.state, "nothing is changed, and nothing counted");
  await older.clock.advance("10m");
  assert.deepEqual([await older.status(), ids], ["running", []], "it is looked at for as long as it takes");

  const next = TestKit.of(version([{ name: "insurance", formerly: ["insure"] }], call), "t", { stored });
  next.stub(counter, stubs);
  await next.saga({ saga, watch: turn });
  await next.clock.advance("1s");
  assert.equal(await next.status(), "done");
  assert.deepEqual(ids, ["ID/insure/0"], "its calls keep their names");
});

test("unstorable data fails its step, and amounts of every size stay exact", async () => {
  const amounts: unknown[] = [];
  const saga = defineSaga<{ saga?: SagaProgress<{ amount: bigint; bad?: unknown }> }, { amount: bigint; bad?: unknown }>({
    ...storage,
    steps: [
      { name: "pay", action: (_ctx, { amount }) => void amounts.push(amount) },
      { name: "note", action: (_ctx, data) => ({ ...data, bad: new Map() }) },
    ],
  });
  const payer = defineActor({
    type: "Payer",
    initial: (): { saga?: SagaProgress<{ amount: bigint; bad?: unknown }> } => ({}),
    actions: {
      pay: (ctx, amount: bigint) => saga.start(ctx, { amount }),
      saga: (ctx, turn: SagaTurn) => saga.turn(ctx, turn),
    },
  });
  const logged: unknown[] = [];
  const kit = TestKit.of(payer, "p", { logger: { log: (_level, _message, fields) => void logged.push(fields["error"]) } });
  await kit.pay(12345678901234567891n);
  await kit.clock.advance("5m");
  assert.deepEqual(amounts, [12345678901234567891n]);
  const { status, data, error } = kit.state.saga ?? {};
  assert.deepEqual([status, data], ["compensated", { amount: 12345678901234567891n }]);
  assert.equal(error?.reason, "ACTION_ERROR");
  assert.match(String(logged), /state.saga.data.bad is a Map/);
});

test("the text of an exception goes to the log and not into the progress", async () => {
  const cases = [
    [new Error("secret"), false],
    [new ActorError(Code.INTERNAL, "ACTION_ERROR", "secret", { crashed: true }), false],
    [new CallboardError(Code.FAILED_PRECONDITION, "INIT_FAILED", "secret"), false],
    [new ActorError(Code.ABORTED, "DECLARED", "secret"), true],
  ] as const;
  for (const [thrown, isStored] of cases) {
    type State = { saga?: SagaProgress<null> };
    const saga = defineSaga<State, null>({
      steps: [{ name: "one", action: () => Promise.reject(thrown) }],
      ...storage,
    });
    const actor = defineActor({
      type: "Failing",
      initial: (): State => ({}),
      actions: { start: (ctx) => saga.start(ctx, null), saga: (ctx, turn: SagaTurn) => saga.turn(ctx, turn) },
    });
    const logged: unknown[] = [];
    const kit = TestKit.of(actor, "f", { logger: { log: (_level, _message, fields) => void logged.push(fields["error"]) } });
    await kit.start();
    await kit.deliver();
    assert.equal(kit.state.saga?.error?.message.includes("secret"), isStored);
    assert.match(String(logged), /secret/);
  }
});

test("an actor that is retried after a crash sees one key, and derives its own call ids from it", async () => {
  const payment = defineActor({
    type: "Payment",
    initial: () => 0,
    actions: {
      async charge(ctx) {
        await ctx.ref(counter, "c").add(1);
        return ctx.idempotencyKey;
      },
    },
  });
  const kit = TestKit.of(payment, "p");
  const ids: string[] = [];
  kit.stub(counter, { add: (_amount, _target, { requestId }) => ids.push(requestId) });
  for (const idempotencyKey of ["S/pay/0", "S/pay/0/1"]) {
    assert.equal(await kit.charge(undefined, { idempotencyKey, metadata: { "callboard-key": "S/pay/0" } }), "S/pay/0");
  }
  assert.deepEqual(ids, ["S/pay/0/0-dfe0f2f1", "S/pay/0/0-dfe0f2f1"]);
});
