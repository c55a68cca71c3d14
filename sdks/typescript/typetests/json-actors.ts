/** Type tests for JSON actors: what must compile and what must not. */
import type { SagaProgress, SagaTurn } from "@callboard/sdk";
import { codecs, connect, defineActor, defineChannel, defineSaga, jsonAction, serve, to } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

interface Basket {
  items: Record<string, number>;
}

export const basket = defineActor({
  type: "Basket",
  idleTimeout: "5m",
  initial: (): Basket => ({ items: {} }),
  init(ctx) {
    ctx.state.items["welcome-gift"] = 1;
  },
  actions: {
    put(ctx, { item, count }: { item: string; count: number }) {
      ctx.state.items[item] = (ctx.state.items[item] ?? 0) + count;
      return ctx.state.items[item];
    },
    async clear(ctx) {
      // @ts-expect-error the state has the type that initial() returns
      ctx.state.things = {};
      ctx.state = { items: {} };
    },
  },
  reads: {
    count(ctx, item: string) {
      // @ts-expect-error a read-only action cannot change its state
      ctx.state.items[item] = 3;
      return ctx.state.items[item] ?? 0;
    },
  },
});

// @ts-expect-error a type needs a name
defineActor({ initial: () => 0, actions: {} });

// @ts-expect-error an init action cannot require an argument
defineActor({ type: "T", initial: () => 0, actions: { init(_ctx, _title: string) {} } });

// @ts-expect-error there is no such action
defineActor({ type: "T", initial: () => 0, perAction: { ad: { turnTimeout: "1m" } }, actions: { add() {} } });

// @ts-expect-error a timer's action cannot require an argument
defineActor({ type: "T", initial: () => 0, timers: { add: "1m" }, actions: { add(_ctx, _by: number) {} } });

// @ts-expect-error "minutes" is not a valid unit
defineActor({ type: "T", idleTimeout: "5 minutes", initial: () => 0, actions: {} });

export async function callers(): Promise<void> {
  const client = connect();
  const ref = client.ref(basket, "u1");
  const total: number = await ref.put({ item: "apple", count: 2 });
  const count: number = await ref.count("apple", { timeout: 500 });
  void [total, count];
  await ref.clear();
  // @ts-expect-error the argument is missing
  await ref.put();
  // @ts-expect-error a count is a number
  await ref.put({ item: "apple", count: "2" });
  // @ts-expect-error the reply is a number, not a string
  const text: string = await ref.count("apple");
  void text;
  const found = await client.getState(basket, "u1");
  const apples: number | undefined = found.exists ? found.state.items["apple"] : 0;
  void apples;
  const { state } = found;
  const items: Record<string, number> | undefined = state?.items;
  void items;
  // Without the actor's code, the types are declared by hand.
  const contract = { type: "Basket", actions: { count: jsonAction<string, number>("count", { readOnly: true }) } };
  const other: number = await client.ref(contract, "u1").count("pear");
  void other;
  const event = { type: "Event", actions: { when: jsonAction<void, Date>("when", { reply: codecs.date }) } };
  const year: number = (await client.ref(event, "e").when()).getFullYear();
  void year;
  // @ts-expect-error a Date reply needs a codec, because it arrives as a string
  jsonAction<void, Date>("when");
  // @ts-expect-error a Map needs a codec
  jsonAction<{ seats: Map<string, string> }>("seat", { readOnly: true });
}

export async function kits(): Promise<void> {
  const kit = TestKit.of(basket, "u1");
  const total: number = await kit.put({ item: "apple", count: 1 }, { caller: { type: "Shop", key: "s" } });
  const items: Record<string, number> = kit.state.items;
  void [total, items];
  kit.stub(basket, { count: (item) => item.length });
  // @ts-expect-error the stub must return a number
  kit.stub(basket, { count: () => "many" });
  // @ts-expect-error there is no such fault
  await kit.clear(undefined, { fault: "never" });
}

const rooms = defineChannel<{ text: string }>("rooms");
const next = { type: "Next", actions: { grow: jsonAction<number, string>("grow") } };

export const talker = defineActor({
  type: "Talker",
  timers: { tick: "5s" },
  channels: { rooms: "heard", news: { action: "heard", deliver: "every" }, alerts: {} },
  history: { revisions: 10, age: "1h" },
  initial: () => ({ total: 0 }),
  actions: {
    tick(ctx) {
      ctx.tell(to(basket, "b").put({ item: "apple", count: 1 }), { delay: "5s" });
      ctx.tell(to(basket, "b").clear(), { at: new Date() });
      // @ts-expect-error the argument is missing
      ctx.tell(to(basket, "b").put());
      // @ts-expect-error a count is a number
      ctx.tell(to(basket, "b").put({ item: "apple", count: "1" }));
      // @ts-expect-error delay and at cannot be combined
      ctx.tell(to(basket, "b").clear(), { delay: "5s", at: new Date() });
      // @ts-expect-error tell takes a call description from to(), not a call that was already made
      ctx.tell(ctx.ref(basket, "b").clear());
      ctx.broadcast(rooms, { text: "hello" });
      ctx.broadcast("anything", [1, 2]);
      // @ts-expect-error the message does not match the channel's type
      ctx.broadcast(rooms, { words: "hello" });
    },
    heard(ctx, message: { text: string }) {
      ctx.state.total += message.text.length;
    },
    receive: () => undefined,
    piped: (ctx, amount: number) => (amount > 3 ? ctx.pipe(to(next, "n").grow(amount)) : "small"),
    forwarded: (ctx, _amount: number) => ctx.forward(to(next, "n").grow),
    async later(ctx, _amount: number) {
      return ctx.forward(to(next, "n").grow);
    },
  },
  reads: {
    sneak(ctx) {
      // @ts-expect-error a read-only action cannot trigger side effects
      ctx.tell(to(basket, "b").clear());
    },
  },
});

defineActor({
  type: "Pool",
  pooled: { min: 1, max: 4 },
  actions: { work: (_ctx, amount: number) => amount },
});

defineActor({
  type: "T",
  // @ts-expect-error there is no such action
  timers: { tock: "5s" },
  initial: () => 0,
  actions: { tick: () => undefined },
});

defineActor({
  type: "T",
  // @ts-expect-error there is no such action
  channels: { rooms: "heart" },
  initial: () => 0,
  actions: { heard: () => undefined },
});

defineActor({
  type: "T",
  initial: () => 0,
  actions: {
    // @ts-expect-error the next actor takes a number
    forwarded: (ctx, _text: string) => ctx.forward(to(next, "n").grow),
  },
});

interface Trip {
  saga?: SagaProgress<{ days: number }>;
}

const trip = defineSaga<Trip, { days: number }>({
  load: (state) => state.saga,
  save(state, progress) {
    state.saga = progress;
  },
  steps: [
    {
      name: "flight",
      async action(ctx, data) {
        data.days += await ctx.ref(basket, "b").count("days");
      },
      // @ts-expect-error the saga's data has the field days, not nights
      compensate: (_ctx, data) => ({ nights: data.days }),
    },
  ],
});

export const traveller = defineActor({
  type: "Traveller",
  initial: (): Trip => ({}),
  actions: {
    book: (ctx, days: number) => trip.start(ctx, { days }),
    saga: (ctx, turn: SagaTurn) => trip.turn(ctx, turn),
  },
  reads: { status: (ctx) => trip.status(ctx.state) },
});

export async function talkers(): Promise<void> {
  const client = connect();
  const ref = client.ref(talker, "t");
  const grown: string = await ref.piped(5);
  const forwarded: string = await ref.forwarded(5);
  const later: string = await ref.later(5);
  // @ts-expect-error the next actor replies with a string
  const wrong: number = await ref.forwarded(5);
  void [grown, forwarded, later, wrong];
  await client.send(ref, talker.actions.piped, 4, { delay: "1m" });
  await client.publish(rooms, { text: "hello" });
  // @ts-expect-error the message does not match the channel's type
  await client.publish(rooms, 3);
  for await (const item of client.subscribe(rooms)) {
    if (item.kind === "message") {
      const text: string = item.message.text;
      void text;
    } else {
      const missed: number = item.messages;
      void missed;
    }
  }
  await client.schedules.create({ call: to(talker, "t").piped(4), cron: "@daily", timeZone: "Europe/Berlin" });
  // @ts-expect-error a schedule cannot have two timing options
  await client.schedules.create({ call: to(talker, "t").piped(4), cron: "@daily", every: "1h" });
  // @ts-expect-error a schedule needs a timing option
  await client.schedules.create({ call: to(talker, "t").piped(4) });
  const { state } = await client.actors.stateAt(talker, "t", 3);
  const total: number | undefined = state?.total;
  void total;
}

const clock = defineActor({ type: "Clock", initial: () => ({ at: new Date() }), actions: { tick: () => undefined } });
const dated = defineActor({
  type: "Clock",
  codec: codecs.object<{ at: Date }>({ at: codecs.date }),
  initial: () => ({ at: new Date() }),
  perAction: { set: { argument: codecs.date, turnTimeout: "5m", retry: { attempts: 3, reasons: ["BUSY"] } } },
  actions: {
    set(ctx, at: Date) {
      ctx.state.at = at;
    },
  },
});
const mapped = defineActor({
  type: "Mapped",
  initial: () => 0,
  actions: { seats: (): { all: Map<string, string>[] } => ({ all: [] }), later: (_ctx, _at: Date) => undefined },
});

const slowly = defineActor({
  type: "Slowly",
  initial: () => 0,
  perAction: { later: { turnTimeout: "5m" } },
  actions: { later: (_ctx, _at: Date) => undefined },
});

/** The keys of a map must be strings or have a codec. */
export const maps = [
  codecs.object<{ seats: Map<string, Date> }>({ seats: codecs.map({ values: codecs.date }) }),
  codecs.object<{ seats: Map<"a" | "b", string> }>({ seats: codecs.map() }),
  codecs.object<{ seats: Map<number, string> }>({ seats: codecs.map({ keys: codecs.number }) }),
  // @ts-expect-error numeric keys need a codec, or they would be decoded as strings
  codecs.object<{ seats: Map<number, string> }>({ seats: codecs.map() }),
];

/** A migration may pass on fields that its parameter does not declare, but may not add fields that the state lacks. */
export const migrated = [
  defineActor({
    type: "Doc",
    stateVersion: 1,
    migrate: ({ name, ...rest }: { name: string }) => ({ ...rest, title: name }),
    initial: () => ({ title: "", pages: 0 }),
    actions: { turn: (ctx) => (ctx.state.pages += 1) },
  }),
  defineActor({
    type: "Doc",
    stateVersion: 1,
    // @ts-expect-error the state has no such field
    migrate: ({ name }: { name: string }) => ({ titel: name }),
    initial: () => ({ title: "", pages: 0 }),
    actions: { turn: (ctx) => (ctx.state.pages += 1) },
  }),
];

interface Tree {
  readonly name: string;
  left?: Tree;
  children: Tree[];
  byName: Record<string, Tree>;
  extra: unknown;
  any: any;
  huge: bigint | null;
}

/** Ordinary interfaces work, and so do generic functions that create actors. */
const tree = defineActor({ type: "Tree", initial: (): Tree | null => null, actions: { get: (ctx) => ctx.state } });
function shelfOf<Item>(type: string) {
  return defineActor({
    type,
    initial: () => ({ items: [] as Item[] }),
    actions: { put: (ctx, item: Item) => ctx.state.items.push(item) },
  });
}

export async function hosts(): Promise<void> {
  await serve({ actors: [basket, dated, tree, shelfOf<string>("Texts"), traveller] });
  // @ts-expect-error a Date in a state needs a codec
  await serve({ actors: [clock] });
  // @ts-expect-error a Map in a reply and a Date in an argument need codecs
  await serve({ actors: [mapped] });
  // @ts-expect-error the perAction entry has other settings, but no codec for the Date
  await serve({ actors: [slowly] });
  // @ts-expect-error an actor from a generic function is checked too: a Set needs a codec
  TestKit.of(shelfOf<Set<string>>("Sets"), "s");
}
