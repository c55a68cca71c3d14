/** Tests a replay after a deploy that changes the class of a step's error. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";

import type { Workflow } from "@callboard/sdk";
import { defineWorkflow, silentLogger } from "@callboard/sdk";
import { TestNode } from "@callboard/sdk/testing";

type Body = (wf: Workflow) => Promise<unknown>;

const node = await TestNode.start({ logger: silentLogger });
after(() => node.stop());

class PaymentError extends Error {}
class Declined extends PaymentError {
  readonly cents = 3;
}
class Rejected extends PaymentError {}
/** Later versions of `Declined`. */
const renamed = { Declined: class Declined extends PaymentError { readonly amount = 3; } };
const extended = { Declined: class Declined extends PaymentError { readonly cents = 3; readonly note = ""; } };

/** Waits for the deploy after `body` has handled its error. */
const thenWait = (body: Body): Body => (wf) => body(wf).finally(() => wf.signal("go"));

function fail(wf: Workflow, error: Error = new Declined()): Promise<any> {
  return wf.step("charge", () => Promise.reject(error), { retry: { attempts: 1 } }).catch((error) => error);
}

const wrapped = (wf: Workflow) => fail(wf, new Error("failed", { cause: new Declined() })).then(({ cause }) => cause);
const centsOf = (error: unknown) => (error instanceof Rejected ? -1 : error instanceof Declined && error.cents);
const original: Body = (wf) => fail(wf).then((error) => error instanceof Declined && error.cents);
const originalCause: Body = (wf) => wrapped(wf).then((error) => error instanceof Declined && error.cents);
const unrelated: Body = (wf) => fail(wf).then((error) => error instanceof Rejected);
const CLASS = /^ERROR_NOT_RESTORED: .*the class Declined/;
const FIELD = /^ERROR_NOT_RESTORED: .*"cents"/;

const DEPLOYS: Record<string, [before: Body, after: Body, result: unknown, warning?: RegExp]> = {
  "a renamed class": [original, unrelated, false, CLASS],
  "a renamed class whose base still matches": [original, (wf) => fail(wf).then((error) => (error instanceof Rejected ? 3 : error instanceof PaymentError)), true, CLASS],
  "a renamed class of a cause": [originalCause, (wf) => wrapped(wf).then((error) => error instanceof Rejected), false, CLASS],
  "a renamed field": [original, (wf) => fail(wf).then((error) => error instanceof renamed.Declined && (error.amount ?? 0)), 0, FIELD],
  "a renamed field of a cause": [originalCause, (wf) => wrapped(wf).then((error) => error instanceof renamed.Declined && (error.amount ?? 0)), 0, FIELD],
  "a moved class with an added field": [original, (wf) => fail(wf).then((error) => error instanceof extended.Declined && (error.note ?? error.cents)), 3],
  "a renamed class whose handler is in a helper": [(wf) => fail(wf).then(centsOf), unrelated, false, CLASS],
  "a handler that has moved into a helper": [original, (wf) => fail(wf).then(centsOf), 3],
  "an unchanged test for another class": [unrelated, unrelated, false],
};
for (const [name, [first, second, result, warning]] of Object.entries(DEPLOYS)) {
  test(`${name} gets ${warning ? "a" : "no"} warning`, async () => {
    const pay = defineWorkflow({ name: "Pay", run: thenWait(first) });
    await node.deploy([], [pay]);
    const run = node.client.workflow(pay, randomUUID());
    await run.start();
    await node.settle();
    await node.deploy([], [defineWorkflow({ name: "Pay", run: thenWait(second) })]);
    await run.signal("go");
    assert.equal(await run.result(), result);
    assert.match(((await run.status()).warnings ?? []).map(({ reason, message }) => `${reason}: ${message}`).join(), warning ?? /^$/);
  });
}
