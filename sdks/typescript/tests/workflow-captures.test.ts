/** Tests the warnings about the variables that a step captures, and about the fields that a schema drops. */
import assert from "node:assert/strict";
import { randomFillSync, randomUUID } from "node:crypto";
import { after, test } from "node:test";

import type { Workflow } from "@callboard/sdk";
import { ActorError, Code, defineWorkflow, silentLogger } from "@callboard/sdk";
import { TestNode } from "@callboard/sdk/testing";
import dayjs from "dayjs";
import { DateTime } from "luxon";
import moment from "moment";
import { z } from "zod";

const node = await TestNode.start({ logger: silentLogger, alwaysReplay: true });
after(() => node.stop());

async function warningsOf(run: { status(): Promise<{ warnings?: readonly { reason: string; message: string }[] }> }): Promise<string> {
  return ((await run.status()).warnings ?? []).map(({ reason, message }) => `${reason}: ${message}`).join();
}

function countingOutside(): (wf: Workflow) => Promise<unknown> {
  let calls = 0;
  return (wf) => wf.step("count", () => calls++);
}

function inStep<A>(wf: Workflow, name: string, code: (argument: A) => unknown, ...args: [A]): Promise<unknown> {
  return wf.step(name, () => code(...args));
}

async function countRows(wf: Workflow): Promise<number> {
  let rows = 0;
  const onRow = (): number => rows++;
  await wf.step("read", () => [1, 2].forEach(onRow));
  return rows;
}

async function losing(wf: Workflow, cleanUp: (wf: Workflow) => Promise<unknown>): Promise<void> {
  let loser: Promise<unknown> | undefined;
  await wf.race("r", { slow: (wf) => (loser = wf.sleep("wait", "1d").finally(() => cleanUp(wf))), fast: (wf) => wf.now("now") });
  await Promise.allSettled([loser]);
}

class Pager {
  readonly #wf: Workflow;
  readonly size = 10;
  page = 0;

  constructor(wf: Workflow) {
    this.#wf = wf;
  }

  async all(fetch: () => Promise<unknown>, isParallel: boolean): Promise<unknown> {
    const pages = [];
    for (; this.page < 3; this.page++) {
      pages.push(isParallel ? fetch() : await fetch());
    }
    return Promise.all(pages);
  }

  readonly readPage = (): Promise<number> => this.#wf.step(`page-${this.page}`, () => this.page);
  readonly readSize = (): Promise<number> => this.#wf.step(`page-${this.page}`, () => this.size);
}

const paging = (pager: Pager, fetch: "readPage" | "readSize", isParallel: boolean): Promise<unknown> => pager.all(pager[fetch], isParallel);
const numbered = (wf: Workflow, code: () => unknown): Promise<unknown> => wf.step("activity-0", () => code());
const reserve = (): string => "reserved";
const charge = (): string => "charged";
let executions = 0;

const FUNCTIONS: Record<string, [run: (wf: Workflow) => Promise<unknown>, warning: RegExp]> = {
  "a variable that a wrapper's function assigns": [
    async (wf) => {
      let total = 0;
      await inStep(wf, "price", () => (total = 3), 0);
      return total;
    },
    /^ARGUMENTS_CHANGED: The step "price" assigns the variable "total"/,
  ],
  "a callback in a helper of the module": [(wf) => countRows(wf), /^ARGUMENTS_CHANGED: The step "read" assigns the variable "rows"/],
  "an iterator": [
    (wf) => {
      const pages = ["a", "b"].values();
      return wf.step("page", () => pages.next().value);
    },
    /^ARGUMENTS_CHANGED: The step "page" assigns the variable "pages"/,
  ],
  "a URL that the step changes": [
    (wf) => {
      const url = new URL("http://localhost/rows");
      return wf.step("page", () => url.searchParams.set("cursor", "5"));
    },
    /^ARGUMENTS_CHANGED: The step "page" assigns the variable "url"/,
  ],
  "a numbered step that gets another function": [(wf) => numbered(wf, executions++ === 0 ? reserve : charge), /^ARGUMENTS_CHANGED: .*"activity-0" has captured other values/],
  "a numbered step that keeps its function": [(wf) => numbered(wf, reserve), /^$/],
  "the time from Day.js": [async (wf) => wf.step("read", String.bind(null, dayjs().isBefore(0))), /^NATIVE_CLOCK: The function calls new Date\(\) at workflow-captures/],
  "the time from Temporal": [async () => String(Reflect.get(globalThis, "Temporal").Now.instant()), /^NATIVE_CLOCK: The function calls Temporal.Now at workflow-captures/],
  "the time from a format": [async () => new Intl.DateTimeFormat("en").format(), /^NATIVE_CLOCK: The function calls Intl.DateTimeFormat at workflow-captures/],
  "a fixed time in a format": [async () => [0].map(new Intl.DateTimeFormat("en").format), /^$/],
  "random bytes": [async () => crypto.getRandomValues(new Uint8Array(1)).length, /^NATIVE_RANDOM: The function calls getRandomValues at workflow-captures/],
  "the time from Luxon": [async () => DateTime.now().year, /^NATIVE_CLOCK: The function calls Date.now at workflow-captures/],
  "a fixed time in Luxon": [async () => DateTime.fromISO("2020-02-01").plus({ days: 1 }).day, /^$/],
  "the time from Moment": [async () => moment().year(), /^NATIVE_CLOCK: The function calls Date.now at workflow-captures/],
  "a fixed time in Moment": [async () => moment("2020-02-01", "YYYY-MM-DD").add(1, "day").date(), /^$/],
  "an argument that a step changes": [(wf) => wf.step("pay", async (_, order) => void (order.paid = true), { args: [{ paid: false }] }), /^ARGUMENTS_CHANGED: The step "pay" has changed its copy/],
  "an argument that a step changes before it returns true": [(wf) => wf.step("pay", (_, order) => (order.paid = true), { args: [{ paid: false }] }), /^ARGUMENTS_CHANGED: /],
  "an argument that a step in a scope changes later": [
    (wf) => wf.scope("s").step("pay", (_, order) => ({ then: (resolve: (result?: undefined) => void) => resolve(void (order.paid = true)) }), { args: [{ paid: false }] }),
    /^ARGUMENTS_CHANGED: The step "s\/pay" has changed its copy/,
  ],
  "a counter in this that parallel steps read": [(wf) => paging(new Pager(wf), "readPage", true), /^ARGUMENTS_CHANGED: The step "page-[01]" reads "this.page"/],
  "a counter in this that sequential steps read": [(wf) => paging(new Pager(wf), "readPage", false), /^$/],
  "a constant in this that parallel steps read": [(wf) => paging(new Pager(wf), "readSize", true), /^$/],
  "an argument that a step only reads": [(wf) => wf.step("mail", (_, to) => to.forEach(String), { args: [new Set(["b", "a"])] }), /^$/],
  "an argument that a step changes and returns": [(wf) => wf.step("sort", (_, rows) => rows.sort(), { args: [[2, 1]] }), /^$/],
  "a loser's clean-up": [(wf) => losing(wf, (wf) => wf.step("unlock", () => 1)), /^STEP_NOT_AWAITED: the step "r\/slow\/unlock" has not run/],
  "a loser's shielded clean-up": [(wf) => losing(wf, (wf) => wf.shielded().step("unlock", () => 1)), /^$/],
  "a loser's finally block": [
    (wf) => wf.race("r", {
      async slow(wf) {
        try {
          await wf.sleep("wait", "1d");
        } finally {
          await wf.step("unlock", () => 1);
        }
      },
      fast: (wf) => wf.now("now"),
    }).then(() => wf.step("later", () => 1)),
    /^STEP_NOT_AWAITED: the step "r\/slow\/unlock" has not run/,
  ],
  "a loser that continues after its error": [
    (wf) => wf.race("r", {
      async slow(wf) {
        await wf.sleep("wait", "1d").catch(String);
        await wf.step("next", () => 1);
      },
      fast: (wf) => wf.now("now"),
    }).then(() => wf.step("later", () => 1)),
    /^STEP_NOT_AWAITED: the step "r\/slow\/next" has not run/,
  ],
  "a patch without await": [async (wf) => Boolean(wf.patched("fee")) && wf.step("pay", () => 1), /^STEP_NOT_AWAITED: The function has not awaited the result of patched "fee"/],
  "an awaited patch": [async (wf) => (await wf.patched("fee")) && wf.step("pay", () => 1), /^$/],
  "a step that is retried without a limit": [async (wf) => wf.step("poll", () => 1, { retry: { attempts: Infinity } }), /^$/],
  "a stored time in Day.js": [async (wf) => dayjs(await wf.now("now")).add(1, "day").toDate() instanceof Date, /^$/],
  "a random value": [
    (wf) => {
      const key = randomFillSync(Buffer.alloc(8)).toString("hex");
      return wf.step("hold", () => key);
    },
    /^ARGUMENTS_CHANGED: .*"hold" has captured other values/,
  ],
  "a random value in the arguments of a wrapper": [(wf) => inStep(wf, "hold", ({ key }) => key, { key: randomFillSync(Buffer.alloc(8)).toString("hex") }), /^ARGUMENTS_CHANGED: .*"hold" has captured other values/],
  "an object that a wrapper's function changes": [(wf) => inStep(wf, "enrich", (order) => (order.zip = 1), { zip: 0 }), /^ARGUMENTS_CHANGED: The step "enrich" captures "args"/],
  "a field that the step assigns": [
    (wf) => new (class {
      #total = 0;
      add = () => wf.step("add", () => this.#total++);
    })().add(),
    /^ARGUMENTS_CHANGED: The step "add" assigns the variable "this"/,
  ],
  "an object whose other fields the function changes": [
    async (wf) => {
      const job = { region: "eu", started: 0, done: 0 };
      await Promise.all(["a", "b"].map(async (item) => {
        const sent = wf.step(item, () => job.region);
        job.started += 1;
        job.done += (await sent).length;
      }));
    },
    /^$/,
  ],
  "the time": [
    async (wf) => {
      const began = Date.now();
      await wf.step("read", () => Date.now());
      return began;
    },
    /^NATIVE_CLOCK: The function calls Date.now at workflow-captures.test.[jt]s:\d+/,
  ],
  "a new date": [async () => new Date().toISOString(), /^NATIVE_CLOCK: The function calls new Date\(\) at workflow-captures.test.[jt]s:\d+/],
  "a new date in a statement": [
    async (wf) => {
      await wf.now("start");
      const times = { end: new Date() };
      return times.end.getFullYear();
    },
    /^NATIVE_CLOCK: The function calls new Date/,
  ],
  "nothing but a random number": [async () => Math.random(), /^NATIVE_RANDOM: The function calls Math.random at workflow-captures/],
  "nothing but an id": [async () => randomUUID(), /^NATIVE_RANDOM: The function calls randomUUID at workflow-captures/],
  "nothing but a global id": [async () => crypto.randomUUID(), /^NATIVE_RANDOM: The function calls randomUUID at workflow-captures/],
  "nothing but the clock": [(wf) => wf.step("read", () => [Date.now(), Math.random(), randomUUID()]), /^$/],
  "a date that a step has read": [
    async (wf) => {
      const day = new Date(await wf.step("read", () => new Date()));
      assert.ok(day.constructor === Date && z.date().safeParse(day).success);
    },
    /^$/,
  ],
  "a variable that the step assigns": [
    async (wf) => {
      let id: string | undefined;
      await wf.step("create", () => void (id = "a1"));
      return id;
    },
    /^ARGUMENTS_CHANGED: The step "create" assigns the variable "id"/,
  ],
  "an object that the step changes": [
    async (wf) => {
      const order = { lines: [] as string[] };
      await wf.step("add", () => order.lines.push("tea"));
      return order;
    },
    /^ARGUMENTS_CHANGED: The step "add" assigns the variable "order"/,
  ],
  "an instance that a method changes": [
    async (wf) => {
      const cart = new (class {
        items: string[] = [];
        put(item: string): void {
          this.items.push(item);
        }
      })();
      await wf.step("add", () => cart.put("tea"));
    },
    /^ARGUMENTS_CHANGED: The step "add" captures "cart"/,
  ],
  "a random value in a local function": [
    async (wf) => {
      const key = randomFillSync(Buffer.alloc(8)).toString("hex");
      const post = (path: string): string => `${path}/${key}`;
      await wf.step("hold", () => post("reserve"));
    },
    /^ARGUMENTS_CHANGED: .*"hold" has captured other values/,
  ],
  "a variable that a failing step assigns": [
    async (wf) => {
      let stage = "none";
      const charge = (): never => {
        stage = "charged";
        throw new Error("declined");
      };
      await wf.step("charge", charge, { retry: { attempts: 1 } }).catch(() => stage);
    },
    /^ARGUMENTS_CHANGED: The step "charge" assigns the variable "stage"/,
  ],
  "a list that the function extends": [
    async (wf) => {
      const items = ["tea"];
      const charged = wf.step("charge", () => items.length);
      items.push("jam");
      await charged;
    },
    /^ARGUMENTS_CHANGED: The step "charge" reads the variable "items"/,
  ],
  "a variable that the function reuses": [
    async (wf) => {
      let rows = [1, 2];
      const sent = wf.step("flush", () => [...rows]);
      rows = [];
      await sent;
    },
    /^ARGUMENTS_CHANGED: The step "flush" reads the variable "rows"/,
  ],
  "a variable that changes between steps": [
    async (wf) => {
      let total = 0n;
      for (const item of ["a", "b"]) {
        total += BigInt(await wf.step(item, () => `${item}${total}`.length));
      }
      await Promise.all([1, NaN].map((part) => wf.step(`part-${part}`, () => `${part}/${total}`)));
    },
    /^$/,
  ],
  "a counter outside the function": [countingOutside(), /^$/],
};
for (const [name, [run, warning]] of Object.entries(FUNCTIONS)) {
  test(`capturing ${name} gets ${warning.test("") ? "no" : "a"} warning`, async () => {
    const flow = defineWorkflow({ name: "Flow", run });
    await node.deploy([], [flow]);
    const handle = node.client.workflow(flow, randomUUID());
    await handle.run();
    assert.match(await warningsOf(handle), warning);
  });
}

const save = (decision: { readonly value: unknown } | undefined): unknown => decision?.value;
const DECISIONS: [string, (wf: Workflow, decision: { readonly value: unknown } | undefined) => unknown, RegExp][] = [
  ["tests it for truth", (wf, decision) => decision && wf.step("pay", () => 1), /^SIGNAL_VALUE_IGNORED: The signal "approve" had the value false/],
  ["reads it later", (wf, decision) => wf.step("notify", () => 1).then(() => decision?.value), /^$/],
  ["reads it in a step", (wf, decision) => wf.step("save", () => save(decision)), /^$/],
];

for (const [name, decide, warning] of DECISIONS) {
  test(`a function that receives false and ${name} warns with ${warning}`, async () => {
    const flow = defineWorkflow({ name: "Flow", run: async (wf) => decide(wf, await wf.signal("approve", { timeout: "1d" })) });
    await node.deploy([], [flow]);
    const handle = node.client.workflow(flow, randomUUID());
    await handle.start(undefined);
    await handle.signal("approve", false);
    await handle.result();
    assert.match(await warningsOf(handle), warning);
  });
}

test("a step that assigns a variable gets its warning without a replay", async (t) => {
  const [run, warning] = FUNCTIONS["a variable that the step assigns"]!;
  const flow = defineWorkflow({ name: "Flow", run });
  const plain = await TestNode.start({ logger: silentLogger, workflows: [flow] });
  t.after(() => plain.stop());
  const handle = plain.client.workflow(flow, "a");
  assert.equal(await handle.run(), "a1");
  assert.match(await warningsOf(handle), warning);
});

for (const isShared of [true, false]) {
  test(`an undo that reads ${isShared ? "a reassigned variable gets a" : "a constant gets no"} warning`, async () => {
    const flow = defineWorkflow({
      name: "Flow",
      async run(wf) {
        let current: string;
        for (const seat of ["a", "b"]) {
          current = seat;
          await wf.step(seat, () => 1, { undo: isShared ? () => current : () => seat });
        }
        throw new ActorError(Code.ABORTED, "SOLD_OUT", "No seat is left.");
      },
    });
    await node.deploy([], [flow]);
    const handle = node.client.workflow(flow, randomUUID());
    await assert.rejects(handle.run(), { reason: "SOLD_OUT" });
    assert.match(await warningsOf(handle), isShared ? /^ARGUMENTS_CHANGED: The undo of "a" reads the variable "current"/ : /^$/);
  });
}

const PRICES = [
  ["converts it", z.number().transform((dollars) => dollars * 100), /^FIELD_NOT_STORED: the schema transforms input.price again/],
  ["rounds it", z.number().transform(Math.round), /^$/],
  ["converts it both ways", z.codec(z.number(), z.number(), { decode: (dollars) => dollars * 100, encode: (cents) => cents / 100 }), /^$/],
] as const;
for (const [name, price, warning] of PRICES) {
  test(`a restart with a price whose schema ${name} warns with ${warning}`, async () => {
    const input = z.object({ price: price as z.ZodType<number, number>, round: z.number().default(0) });
    const flow = defineWorkflow({ name: "Billing", input, run: async (wf, { price, round }) => (round === 0 ? wf.restart({ price, round: 1 }) : price) });
    await node.deploy([], [flow]);
    const handle = node.client.workflow(flow, randomUUID());
    await handle.run({ price: 500 });
    assert.match(await warningsOf(handle), warning);
  });
}

const unlock = (wf: Workflow<any, number>) => wf.shielded().step("unlock", () => "}");
const RESTARTS: [string, (wf: Workflow<any, number>, round: number) => Promise<unknown>, RegExp][] = [
  ["inside", async (wf, round) => {
    try {
      return round === 0 ? await wf.restart(1) : "}";
    } catch {
      return "failed";
    } finally {
      await unlock(wf);
    }
  }, /^STEP_NOT_AWAITED: A restart takes effect at once/],
  ["after", async (wf, round) => {
    try {
      await wf.step("work", () => "wf.restart(");
    } finally {
      await unlock(wf);
    }
    return round === 0 ? wf.restart(1) : "done";
  }, /^$/],
];
for (const [place, run, warning] of RESTARTS) {
  test(`a restart ${place} a statement with a clean-up warns with ${warning}`, async () => {
    const flow = defineWorkflow({ name: "Batch", run });
    await node.deploy([], [flow]);
    const handle = node.client.workflow(flow, randomUUID());
    await handle.run(0);
    assert.match(await warningsOf(handle), warning);
  });
}

const OLD = z.object({ coupon: z.string().optional() });
const NEW = z.object({ voucher: z.string().optional() });
const DEPLOYS = [
  [NEW, OLD, /^FIELD_NOT_RESTORED: the input has the field "coupon"/],
  [OLD, NEW, /^FIELD_NOT_RESTORED: the result of a step has the field "coupon"/],
  [OLD, OLD, /^$/],
] as const;
for (const [input, result, warning] of DEPLOYS) {
  test(`a deploy of schemas warns with ${warning}`, async () => {
    const order = { coupon: "X", trace: "always ignored" };
    const typed = (input: z.ZodType<any>, result: z.ZodType<any>) =>
      defineWorkflow({ name: "Order", input, run: (wf) => wf.step("load", () => order, { result }).then(() => wf.signal("go")) });
    await node.deploy([], [typed(OLD, OLD)]);
    const run = node.client.workflow(typed(z.any(), OLD), randomUUID());
    await run.start(order);
    await node.settle();
    await node.deploy([], [typed(input, result)]);
    await run.signal("go");
    await run.result();
    assert.match(await warningsOf(run), warning);
  });
}

for (const [deployed, warning] of [[NEW, /^FIELD_NOT_RESTORED: the result of a child has the field "coupon"/], [OLD, /^$/]] as const) {
  test(`a deploy of a child's schema warns with ${warning}`, async () => {
    const child = defineWorkflow({ name: "Quote", run: async () => ({ coupon: "X", trace: "always ignored" }) });
    const parent = (result: z.ZodType<any>) => {
      const quote = defineWorkflow({ name: "Quote", result, run: async () => ({}) });
      return defineWorkflow({ name: "Parent", run: (wf) => wf.child("quote", quote, undefined).then(() => wf.signal("go")) });
    };
    await node.deploy([], [child, parent(OLD)]);
    const run = node.client.workflow(parent(OLD), randomUUID());
    await run.start(undefined);
    await node.settle();
    await node.deploy([], [child, parent(deployed)]);
    await run.signal("go");
    await run.result();
    assert.match(await warningsOf(run), warning);
  });
}
