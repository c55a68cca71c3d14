/** Tests stored values that no longer fit their type after a deploy. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { z } from "zod";

import type { Logger } from "@callboard/sdk";
import { defineWorkflow } from "@callboard/sdk";
import { TestNode } from "@callboard/sdk/testing";

test("a caught error of a stored result blocks the run", async (t) => {
  let fallbacks = 0;
  const errors: unknown[] = [];
  const logger: Logger = { log: (_level, _message, fields) => void errors.push(fields?.["error"]) };
  const charging = (result: z.ZodType) =>
    defineWorkflow({
      name: "Pay",
      async run(wf) {
        // This warning has the same reason, and must not suppress the blocking notice.
        await wf.child("quote", defineWorkflow({ name: "Quote", result: z.number(), run: async () => 1 }), undefined).catch(() => {});
        await wf.step("charge", () => "secret", { result }).catch(() => wf.step("fallback", () => ++fallbacks));
        await wf.signal("go");
      },
    });
  const quote = defineWorkflow({ name: "Quote", run: async () => "text" });
  const pay = charging(z.string());
  const node = await TestNode.start({ workflows: [pay, quote], logger });
  t.after(() => node.stop());
  const run = node.client.workflow(pay, "r");
  await run.start();
  await node.settle();
  const warnings = ((await run.status()).warnings ?? []).map(({ reason, message }) => `${reason}: ${message}`);
  assert.match(warnings.join(), /^VALUE_NOT_RESTORED: The result of the child "quote" does not fit its type/);

  await node.deploy([], [charging(z.number()), quote]);
  await run.signal("go");
  await assert.rejects(run.result(), { reason: "RUN_BLOCKED", message: /^(?!.*secret).*the step "charge" does not fit its type/ });
  assert.match(errors.join(), /cannot be decoded/);

  await node.deploy([], [pay, quote]);
  await node.advance("10m");
  await run.result();
  assert.equal(fallbacks, 0);
});
