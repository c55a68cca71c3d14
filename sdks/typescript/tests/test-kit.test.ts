import assert from "node:assert/strict";
import { test } from "node:test";

import { ActorError, Code, defineActor, jsonAction, to } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

const audit = { type: "Audit", actions: { note: jsonAction<{ text: string }, number>("note") } };

// A definition cannot refer to itself, so an actor that calls its own type must declare the called actions separately.
const peer = { type: "Account", actions: { add: jsonAction<number, number>("add") } };

interface Account {
  balance: number;
  lives: number;
}

let initFails = false;

const account = defineActor({
  type: "Account",
  idleTimeout: "10m",
  turnTimeout: "5s",
  initial: (): Account => ({ balance: 0, lives: 0 }),
  init(ctx) {
    if (initFails) {
      throw new ActorError(Code.UNAVAILABLE, "NO_LEDGER", "The ledger is closed.");
    }
    ctx.state.lives += 1;
  },
  actions: {
    add(ctx, amount: number) {
      ctx.state.balance += amount;
      ctx.tags["last"] = String(amount);
      if (ctx.state.balance < 0) {
        throw new ActorError(Code.FAILED_PRECONDITION, "OVERDRAWN", "There is not that much.");
      }
      return ctx.state.balance;
    },
    async transfer(ctx, { to, amount }: { to: string; amount: number }) {
      ctx.state.balance -= amount;
      const other = await ctx.ref(peer, to).add(amount);
      return { own: ctx.state.balance, other, notes: await ctx.ref(audit, "main").note({ text: `to ${to}` }) };
    },
    async dawdle(ctx) {
      const { state } = ctx;
      await late;
      state.balance = 1_000_000;
      ctx.state.balance = 2_000_000;
    },
    async waitForSignal(ctx) {
      await new Promise((_, reject) => ctx.signal.addEventListener("abort", () => reject(ctx.signal.reason as Error)));
    },
    facts(ctx) {
      const { self, caller, metadata, requestId, attempt, action } = ctx;
      return {
        self,
        caller,
        metadata,
        requestId,
        attempt,
        action,
        revision: Number(ctx.fencingToken.revision),
        left: ctx.deadline.getTime() - ctx.now().getTime(),
      };
    },
  },
  reads: {
    balance: (ctx) => ctx.state.balance,
    cheat(ctx) {
      (ctx as { state: unknown }).state = { balance: 1, lives: 1 };
    },
  },
});

let late: Promise<void> = Promise.resolve();

test("an action's changes are committed when it returns and discarded when it throws", async () => {
  const kit = TestKit.of(account, "a");
  assert.equal(await kit.add(5), 5);
  await assert.rejects(kit.add(-9), { name: "ActorError", reason: "OVERDRAWN", code: Code.FAILED_PRECONDITION });
  assert.equal(kit.state.balance, 5);
  assert.deepEqual(kit.tags, { last: "5" });
  assert.equal(await kit.balance(), 5);
});

test("calls inside a turn reach their stubs and are recorded", async () => {
  const kit = TestKit.of(account, "a");
  kit.stub(account, { add: (amount) => amount + 100 });
  kit.stub(audit, { note: ({ text }) => text.length });
  await kit.add(10);
  assert.deepEqual(await kit.transfer({ to: "b", amount: 4 }), { own: 6, other: 104, notes: 4 });
  assert.deepEqual(kit.calls, [
    { target: { system: "default", type: "Account", key: "b" }, action: "add", argument: 4 },
    { target: { system: "default", type: "Audit", key: "main" }, action: "note", argument: { text: "to b" } },
  ]);
});

test("an error of a called actor that is not caught fails the turn with its own reason", async () => {
  const kit = TestKit.of(account, "a");
  await kit.add(10);
  kit.stub(account, {
    add() {
      throw new ActorError(Code.NOT_FOUND, "NO_SUCH_ACCOUNT", "Nobody is called that.");
    },
  });
  await assert.rejects(kit.transfer({ to: "b", amount: 4 }), { reason: "NO_SUCH_ACCOUNT", fromActor: true });
  assert.equal(kit.state.balance, 10);
});

test("a call to an actor without a stub names the missing stub", async () => {
  const kit = TestKit.of(account, "a");
  await assert.rejects(kit.transfer({ to: "b", amount: 1 }), { reason: "UNKNOWN_TYPE", message: /kit\.stub/ });
});

test("a repeated idempotency key is applied once, and not taken for another call", async () => {
  const kit = TestKit.of(account, "a");
  assert.equal(await kit.add(5, { idempotencyKey: "k" }), 5);
  await kit.add(1);
  assert.equal(await kit.add(5, { idempotencyKey: "k" }), 5);
  assert.equal(kit.state.balance, 6);
  await assert.rejects(kit.add(6, { idempotencyKey: "k" }), { reason: "REQUEST_ID_REUSED" });
});

test("a repeated key also returns a stored error", async () => {
  const kit = TestKit.of(account, "a");
  await assert.rejects(kit.add(-1, { idempotencyKey: "k" }), { reason: "OVERDRAWN" });
  await kit.add(5);
  await assert.rejects(kit.add(-1, { idempotencyKey: "k" }), { reason: "OVERDRAWN" });
});

test("a fault before the commit runs the turn again on the same state", async () => {
  const kit = TestKit.of(account, "a");
  kit.stub(account, { add: () => 0 });
  kit.stub(audit, { note: () => 0 });
  await kit.add(10);
  const reply = await kit.transfer({ to: "b", amount: 3 }, { fault: "before-commit" });
  assert.equal(reply.own, 7);
  assert.equal(kit.calls.length, 4);
  assert.equal((await kit.facts(undefined, { attempt: 1, fault: "before-commit" })).attempt, 2);
});

test("a fault after the commit loses the reply and nothing else", async () => {
  const kit = TestKit.of(account, "a");
  await assert.rejects(kit.add(5, { idempotencyKey: "k", fault: "after-commit" }), {
    reason: "OUTCOME_UNKNOWN",
    retry: "same-id",
  });
  assert.equal(await kit.add(5, { idempotencyKey: "k", attempt: 2 }), 5);
});

test("init runs once per activation, and the next call retries a failed init", async () => {
  const kit = TestKit.of(account, "a");
  initFails = true;
  await assert.rejects(kit.add(1), { reason: "INIT_FAILED", retry: "safe" });
  initFails = false;
  assert.equal(await kit.add(1), 1);
  await kit.add(1);
  assert.equal(kit.state.lives, 1);
  await kit.restart();
  assert.equal(kit.active, false);
  assert.equal(await kit.add(1), 3);
  assert.equal(kit.state.lives, 2);
});

test("an idle actor is deactivated", async () => {
  const kit = TestKit.of(account, "a", { now: new Date(0) });
  await kit.add(1);
  await kit.clock.advance("9m");
  await kit.add(1);
  await kit.clock.advance("9m");
  assert.equal(kit.active, true);
  await kit.clock.advance("1m");
  assert.equal(kit.active, false);
});

test("a volatile actor loses its state when it is deactivated", async () => {
  const session = defineActor({
    type: "Session",
    durability: "volatile",
    initial: () => ({ hits: 0 }),
    actions: { hit: (ctx) => (ctx.state.hits += 1) },
  });
  const kit = TestKit.of(session, "s");
  await kit.hit();
  assert.equal(await kit.hit(), 2);
  await kit.restart();
  assert.equal(await kit.hit(), 1);
});

test("a timed-out turn is discarded, even if its code continues", async () => {
  const kit = TestKit.of(account, "a");
  await kit.add(1);
  let release: () => void = () => undefined;
  late = new Promise((resolve) => {
    release = resolve;
  });
  const dawdling = kit.dawdle();
  const refused = assert.rejects(dawdling, { reason: "TURN_CRASHED_HOST" });
  await kit.clock.advance("1s");
  await kit.clock.advance("1m");
  await refused;
  release();
  assert.equal(await kit.balance(), 1);
});

test("an actor that deletes itself answers, and the next call finds a new one", async () => {
  const link = defineActor({
    type: "Link",
    initial: () => ({ visits: 0 }),
    actions: {
      visit(ctx) {
        ctx.state.visits += 1;
        ctx.tags["seen"] = "yes";
        return ctx.state.visits;
      },
      expire(ctx) {
        ctx.tell({ target: { system: "", type: "Audit", key: "main" }, action: audit.actions.note, argument: { text: "gone" } });
        ctx.delete();
        return "bye";
      },
    },
  });
  const kit = TestKit.of(link, "l");
  await kit.visit();
  assert.equal(await kit.expire(), "bye");
  assert.deepEqual([kit.active, kit.state, kit.tags, kit.effects.length], [false, { visits: 0 }, {}, 1]);
  assert.equal(await kit.visit(), 1);
});

test("a turn that sends heartbeats may exceed its timeout", async () => {
  let beat: () => void = () => undefined;
  let finish: () => void = () => undefined;
  const job = defineActor({
    type: "Job",
    turnTimeout: "10s",
    initial: () => 0,
    actions: {
      async work(ctx) {
        beat = () => ctx.heartbeat();
        await new Promise<void>((resolve) => {
          finish = resolve;
        });
        return "done";
      },
    },
  });
  const kit = TestKit.of(job, "j");
  const working = kit.work();
  await kit.clock.advance(0);
  for (let step = 0; step < 5; step += 1) {
    await kit.clock.advance("9s");
    beat();
  }
  finish();
  assert.equal(await working, "done");
});

test("a second argument is rejected instead of ignored", async () => {
  const kit = TestKit.of(account, "a");
  const add = kit.add as (...args: unknown[]) => Promise<number>;
  await assert.rejects(add(1, 2), { reason: "INVALID_ARGUMENT", message: /"add" was called with two arguments/ });
  assert.equal(kit.revision, 0n);
});

test("an aborted signal reaches the action", async () => {
  const kit = TestKit.of(account, "a");
  await kit.add(1);
  const abort = new AbortController();
  const waiting = kit.waitForSignal(undefined, { signal: abort.signal });
  const refused = assert.rejects(waiting, { reason: "CANCELLED" });
  await kit.clock.advance(0);
  abort.abort();
  await refused;
});

test("a read-only action cannot replace the state", async () => {
  const kit = TestKit.of(account, "a");
  await kit.add(1);
  await assert.rejects(kit.cheat(), { reason: "READ_ONLY_ACTION", message: /Move it from reads to actions/ });
  assert.equal(await kit.balance(), 1);
  assert.equal(kit.revision, 2n);
});

test("a read-only action's state changes are dropped, with one warning", async () => {
  const lines: string[] = [];
  const logger = { log: (level: string, message: string) => void lines.push(`${level}: ${message}`) };
  const scores = defineActor({
    type: "Scores",
    initial: () => ({ all: [{ of: "ann", points: 3 }, { of: "bob", points: 5 }] as { of: string; points: number }[] }),
    actions: { start() {} },
    reads: {
      best: (ctx) => (ctx.state.all as { of: string; points: number }[]).sort((a, b) => b.points - a.points)[0]?.of,
      doubled(ctx) {
        const all = ctx.state.all as { of: string; points: number }[];
        all.forEach((score) => (score.points *= 2));
        return all.map((score) => score.points);
      },
    },
  });
  const kit = TestKit.of(scores, "s", { logger });
  await kit.start();
  assert.equal(await kit.best(), "bob");
  assert.deepEqual(lines, [], "putting a list in order changes nothing");
  assert.deepEqual(await kit.doubled(), [6, 10]);
  assert.deepEqual(await kit.doubled(), [6, 10]);
  assert.deepEqual(kit.state.all.map((score) => score.points), [3, 5]);
  assert.equal(lines.length, 1);
  assert.match(lines[0] ?? "", /^warn: a read-only action changed state\.all\[0\]\.points, and the change is dropped/);
});

test("an empty idempotency key is rejected", async () => {
  const kit = TestKit.of(account, "a");
  await assert.rejects(kit.add(1, { idempotencyKey: "" }), { reason: "INVALID_ARGUMENT", message: /is empty/ });
  assert.equal(await kit.balance(), 0);
});

test("the context exposes the properties of the call", async () => {
  const kit = TestKit.of(account, "a", { system: "shop" });
  const facts = await kit.facts(undefined, {
    caller: { type: "Audit", key: "main" },
    metadata: { traceparent: "00-ab" },
    idempotencyKey: "k",
    attempt: 3,
    timeout: "2s",
  });
  assert.deepEqual(facts, {
    self: { system: "shop", type: "Account", key: "a" },
    caller: { system: "shop", type: "Audit", key: "main" },
    metadata: { traceparent: "00-ab" },
    requestId: "k",
    attempt: 3,
    action: "facts",
    revision: 2,
    left: 2_000,
  });
});

test("tag values are converted to strings, and undefined values are omitted", async () => {
  let tags: Record<string, unknown> = { count: 5, gone: undefined };
  const tagged = defineActor({
    type: "Tagged",
    initial: () => 0,
    actions: {
      tag(ctx) {
        ctx.tags = tags as Record<string, string>;
      },
    },
  });
  const kit = TestKit.of(tagged, "t");
  await kit.tag();
  assert.deepEqual(kit.tags, { count: "5" });
  tags = { since: new Date(0) };
  await assert.rejects(kit.tag(), /tags.since is .*1970.*, but must be a string/);
  assert.deepEqual(kit.tags, { count: "5" });
});

test("an action whose name the kit uses itself is reached through actions", async () => {
  const clock = defineActor({
    type: "Clock",
    initial: () => 0,
    actions: { restart: (ctx, at: number) => (ctx.state = at) },
  });
  const kit = TestKit.of(clock, "c");
  await kit.actions.restart(7);
  assert.equal(kit.state, 7);
});

test("an action may call another action of the same object literal", async () => {
  const counter = defineActor({
    type: "Counter",
    initial: () => ({ total: 0 }),
    actions: {
      bump(ctx, by: number) {
        ctx.state.total += by;
      },
      twice(ctx) {
        this.bump(ctx, 1);
        this.bump(ctx, 1);
      },
    },
  });
  const kit = TestKit.of(counter, "c");
  await kit.twice();
  assert.equal(kit.state.total, 2);
});

test("the error of an init action that needs an argument explains that init runs automatically", async () => {
  const setup = (_ctx: unknown, { title }: { title: string }) => title;
  const hall = defineActor({ type: "Hall", actions: { setup, open() {} } } as never) as never;
  const kit = TestKit.of(hall, "h") as unknown as { open(): Promise<void> };
  await assert.rejects(kit.open(), /"setup" runs automatically .* another name/);
  const spared = defineActor({
    type: "Hall",
    initial: () => "",
    init(ctx, title = "none") {
      ctx.state = title;
    },
    actions: { open: (ctx) => ctx.state },
  });
  assert.equal(await TestKit.of(spared, "h").open(), "none");
});

test("a name that is both an action and a read is refused", () => {
  assert.throws(
    () => defineActor({ type: "T", initial: () => 0, actions: { get: () => 0 }, reads: { get: () => 0 } }),
    /defines "get" twice/,
  );
});

test("the principal option sets ctx.principal, including in the actor's calls to itself", async () => {
  const itself = { type: "Door", actions: { open: jsonAction("open") } };
  const door = defineActor({
    type: "Door",
    initial: () => ({ opened: [] as string[] }),
    actions: {
      ask(ctx) {
        if (ctx.principal === undefined) {
          throw new ActorError(Code.PERMISSION_DENIED, "NOBODY", "Say who you are.");
        }
        ctx.tell(to(itself, "d").open());
      },
      open(ctx) {
        ctx.state.opened.push(ctx.principal ?? "nobody");
      },
    },
  });
  const kit = TestKit.of(door, "d");
  await assert.rejects(kit.ask(), { reason: "NOBODY" });
  await assert.rejects(kit.ask(undefined, { metadata: { "callboard-principal": "key:web" } }), { reason: "NOBODY" });
  await kit.ask(undefined, { principal: "key:web" });
  await kit.deliver();
  assert.deepEqual(kit.state.opened, ["key:web"]);
});
