/** Tests what a workflow sees of its steps' errors, and how its own mistakes are reported. */
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { readFile } from "node:fs/promises";
import type { TestContext } from "node:test";
import { after, test } from "node:test";
import { inspect } from "node:util";

import { z } from "zod";

import type { Workflow } from "@callboard/sdk";
import { ActorError, Code, defineWorkflow } from "@callboard/sdk";
import { TestNode } from "@callboard/sdk/testing";

type Body = (wf: Workflow) => Promise<unknown>;

const bodies: Body[] = [];
const loggedKeys: unknown[] = [];
const any = defineWorkflow({ name: "Any", run: (wf, index: number) => (bodies[index] as Body)(wf) });
const node = await TestNode.start({ workflows: [any], alwaysReplay: true, logger: { log: (_level, _message, fields) => void loggedKeys.push(fields?.["key"]) } });
after(() => node.stop());

/** Runs the function to its end, and returns its warnings. */
async function run(body: Body): Promise<string> {
  const index = bodies.push(body) - 1;
  const handle = node.client.workflow(any, String(index));
  await handle.run(index);
  return ((await handle.status()).warnings ?? []).map(({ reason, message }) => `${reason}: ${message}`).join("\n");
}

function caught(wf: Workflow, body: () => unknown): Promise<any> {
  return wf.step("fail", body, { retry: { attempts: 1 } }).catch((error) => error);
}

class Declined extends Error {
  readonly #cents = 3;
  get cents(): number {
    return this.#cents;
  }
}

function httpError(): Promise<never> {
  const response = { status: 404, url: "/?key=secret", body: "x".repeat(20_000), config: { token: "secret", transform() {} } };
  const error = Object.assign(new Error("404"), { response, request: { token: "secret" }, apiKey: "secret", headers: { Authorization: "secret" }, reason: "gone" });
  return Promise.reject(Object.assign(error, { cause: error }));
}

const ERRORS: Record<string, [body: () => unknown, isIntact: (error: any) => boolean]> = {
  "a system error": [() => readFile("no-such-file"), (error) => error.own.code === "ENOENT" && error.own.message.startsWith("ENOENT")],
  "a cause": [() => Promise.reject(new Error("a", { cause: new Declined() })), ({ cause }) => cause instanceof Declined && cause.cents === 3],
  "an AggregateError": [() => Promise.any([Promise.reject(new Declined())]), (error) => error instanceof AggregateError && error.errors[0] instanceof Declined],
  "a DOMException": [() => AbortSignal.abort().throwIfAborted(), (error) => error instanceof DOMException && error.name === "AbortError"],
  "a ZodError": [() => z.string().parse(1), (error) => error instanceof z.ZodError && error.issues.length === 1],
  "a plain object": [() => Promise.reject({ status: 404, message: "gone" }), ({ status, message }) => status === 404 && message === "gone"],
  "a response": [httpError, (error) => error.response.status === 404 && !JSON.stringify(error).includes("secret")],
};
for (const [name, [body, isIntact]] of Object.entries(ERRORS)) {
  test(`${name} reaches a handler, and a step that takes it as an argument`, async () => {
    const warnings = await run(async (wf) => {
      const error = await caught(wf, body);
      assert.deepEqual([error instanceof ActorError, isIntact(error), error.reason], [true, true, "ACTION_ERROR"]);
      assert.ok(await wf.step("report", (_, copy) => isIntact(copy), { args: [error] }));
    });
    assert.equal(warnings, "");
  });
}

test("a handler gets the operation's fields until it tests for the exception's class", async () => {
  const decline = () => Promise.reject(Object.assign(new Declined("no funds"), { name: "Declined", code: 402 }));
  const testing: Body = async (wf) => {
    const error = await caught(wf, decline);
    const fields = () => [error.name, error.code, error.message];
    assert.match(String(error), /^ActorError: /);
    assert.deepEqual(error instanceof ActorError && fields(), ["ActorError", Code.INTERNAL, "Declined: no funds"]);
    assert.deepEqual(error instanceof Declined && fields(), ["Declined", 402, "no funds"]);
    assert.equal(await wf.step("report", (_, copy) => copy.code, { args: [error] }), 402);
  };
  assert.equal(await run(testing), "");
  assert.match(await run(async (wf) => assert.equal((await caught(wf, decline)).code, Code.INTERNAL)), /^AMBIGUOUS_FIELD.*error.own.code/);
});

test("a loser is reported if it takes an item from a queue, but not if it waits for a condition or a shared promise", async () => {
  const losing = (branch: (take: () => Promise<unknown>) => () => unknown, item?: string) =>
    run(async (wf) => {
      const takers: ((item: unknown) => void)[] = [];
      await wf.race("r", { lost: branch(() => new Promise((resolve) => takers.push(resolve))), won: (wf) => wf.now("now") });
      takers.shift()?.(item);
      await wf.now("later");
    });
  assert.match(await losing((take) => take, "item"), /^OVERLAPPING_WAITS.*"r\/lost"/);
  assert.match(await losing((take) => async () => void (await take()), "item"), /^OVERLAPPING_WAITS/);
  assert.equal(await losing((take) => async () => take().then(() => "label")), "");
  assert.equal(await losing((take, shared = take()) => async () => shared, "item"), "");
});

test("a read of a field that was not stored is reported", async () => {
  assert.match(await run(async (wf) => (await caught(wf, httpError)).response.body), /^FIELD_NOT_STORED.*"body"/);
});

test("the cause of an ActorError is not stored", async () => {
  const hiding = () => Promise.reject(new ActorError(Code.ABORTED, "FAILED", "Failed.", { cause: new Error("secret") }));
  await run(async (wf) => assert.equal((await caught(wf, hiding)).cause, undefined));
});

test("a handler can pass on the code of a system error", async () => {
  const failed = run(async (wf) => Promise.reject(new ActorError((await caught(wf, () => readFile("no-such-file"))).own.code, "NO_FILE", "No file.")));
  await assert.rejects(failed, { code: Code.INTERNAL, reason: "NO_FILE" });
});

test("each attempt and the undo see the caller's async context", async () => {
  const tenant = new AsyncLocalStorage<string>();
  const seen: unknown[] = [];
  const record = () => seen.push(tenant.getStore());
  await assert.rejects(run((wf) => tenant.run("ann", () => wf.step("fail", () => Promise.reject(record()), { retry: { attempts: 2, pause: 1 }, undo: record }))));
  assert.deepEqual(seen, ["ann", "ann", "ann"]);
});

test("a loser is reported if it uses the outer handle, but not if it shares a promise", async () => {
  assert.match(await run((wf) => wf.race("r", { lost: () => wf.signal("never"), won: (wf) => wf.sleep("nap", 1) })), /^OUTER_HANDLE.*"never"/);
  const sharing: Body = (wf) => {
    const shared = wf.signal("never");
    return wf.race("r", { lost: () => shared, won: (wf) => wf.sleep("nap", 1) });
  };
  assert.equal(await run(sharing), "");
});

/** Removes the listener of the test runner, which would fail the test. */
function allowUnhandledRejections(t: TestContext): void {
  for (const listener of process.listeners("unhandledRejection").filter(({ name }) => name !== "onUnhandled")) {
    process.off("unhandledRejection", listener);
    t.after(() => process.on("unhandledRejection", listener));
  }
}

const refuse = () => Promise.reject(new ActorError(Code.ABORTED, "SOLD_OUT", "secret"));

test("an unread error is reported at a return and at a restart", async (t) => {
  allowUnhandledRejections(t);
  const empty = bodies.push(async () => {}) - 1;
  const handler: Body = (wf) => new Promise<void>((ended) => void wf.step("book", refuse).finally(ended));
  const restarting: Body = (wf) => handler(wf).then(() => wf.restart(empty));
  const cleanup: Body = (wf) => new Promise<void>((ended) => {
    void wf.race("r", { lost: (wf) => wf.signal("never").catch(() => wf.shielded().step("book", refuse)).finally(ended), won: (wf) => wf.now("now") });
  });
  const started: Body = async (wf) => {
    const step = wf.step("book", refuse);
    // Any handler would count as a read.
    for (let round = 0; inspect(step).includes("<pending>"); round += 1) await wf.sleep(`nap-${round}`, 1);
  };
  for (const body of [handler, restarting, cleanup, started]) {
    assert.match(await run(body), /^UNREAD_EXCEPTION(?!.*secret).*book" has failed with SOLD_OUT/, body.name);
  }
  assert.match(await run(async () => void refuse()), /^UNREAD_EXCEPTION: A branch has failed with SOLD_OUT/);
});

test("stops, collected errors and errors that are read late are not reported", async (t) => {
  allowUnhandledRejections(t);
  const empty = bodies.push(async () => {}) - 1;
  const body: Body = async (wf) => {
    const early = [refuse(), wf.step("early", refuse)];
    await wf.race("r", { lost: (wf) => (void wf.sleep("nap", "1h"), wf.signal("never").catch(refuse)), won: (wf) => wf.now("now") });
    await assert.rejects(Promise.all([wf.step("a", refuse), wf.step("b", refuse)]));
    await assert.rejects(async () => await wf.step("c", refuse));
    await Promise.allSettled(early);
    return wf.restart(empty);
  };
  assert.equal(await run(body), "");
});

test("a bug in a branch is reported unless the function reads it", async (t) => {
  allowUnhandledRejections(t);
  const bug = () => Promise.reject(new RangeError("secret"));
  const background = (joins: boolean): Body => async (wf) => {
    const branch = bug();
    await wf.step("work", () => 1);
    if (joins) await branch.catch(() => {});
  };
  const losing: Body = (wf) => wf.race("r", { lost: (wf) => wf.signal("never").catch(bug), won: (wf) => wf.now("now") }).then(() => wf.step("work", () => 1));
  for (const body of [background(false), losing]) {
    assert.match(await run(body), /^UNREAD_EXCEPTION(?!.*secret).*RangeError at workflow-errors.test.[jt]s:\d+/);
  }
  assert.equal(await run(background(true)), "");
});

test("an unknown key of a retry policy is logged once", async () => {
  await run((wf) => wf.step("work", () => 1, { retry: { maximumAttempts: 1 } as object }));
  assert.equal(loggedKeys.filter((key) => key === "maximumAttempts").length, 1);
});

test("a result that cannot be encoded is named", async () => {
  await assert.rejects(run(async () => new Date(0)), { reason: "RUN_BLOCKED", message: /The workflow's result cannot be encoded/ });
});
