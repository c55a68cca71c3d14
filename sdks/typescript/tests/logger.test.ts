/** Tests the host's log output, with the default logger and with custom ones. */
import assert from "node:assert/strict";
import { mock, test } from "node:test";

import { defineActor, stderrLogger } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

const unreachable = new Error("fetch failed", {
  cause: new AggregateError([new Error("connect ECONNREFUSED ::1:80"), new Error("connect ECONNREFUSED 127.0.0.1:80")]),
});

const till = defineActor({
  type: "Till",
  initial: () => ({}),
  actions: {
    pay() {
      throw unreachable;
    },
    tell(ctx) {
      ctx.log.info("open", { seats: new Map([["a1", new Set(["ann"])]]) });
      ctx.log.warn(unreachable);
      ctx.log.error("not paid", unreachable);
    },
  },
});

/** Returns the log lines that actions write. */
async function logOf(run: () => Promise<unknown>): Promise<string[]> {
  const written: string[] = [];
  const write = mock.method(process.stderr, "write", (text: string) => written.push(text) > 0);
  try {
    await run();
  } finally {
    write.mock.restore();
  }
  return written;
}

test("a failed action is logged with the causes of its error", async () => {
  const kit = TestKit.of(till, "t", { logger: stderrLogger() });
  const [line = ""] = await logOf(() => assert.rejects(kit.pay()));
  assert.match(line, /fetch failed.*caused by AggregateError.*ECONNREFUSED ::1:80.*ECONNREFUSED 127\.0\.0\.1:80/);
});

test("the actor log shows the contents of maps, sets and errors", async () => {
  const kit = TestKit.of(till, "t", { logger: stderrLogger() });
  const [open = "", warned = "", failed = ""] = await logOf(() => kit.tell());
  assert.match(open, / info callboard: open .* seats=\{"a1":\["ann"\]\}/);
  assert.match(warned, / warn callboard: fetch failed .* error=.*logger\.test.*caused by/);
  assert.match(failed, / error callboard: not paid .* error=.*logger\.test.*caused by/);
});

test("a caller cannot forge a line or send escapes to the terminal", async () => {
  const text = "a\nFORGED\r\x1b[2J\x9b\u2028\u202e";
  const noisy = defineActor({
    type: "Noisy",
    actions: {
      fail(ctx) {
        ctx.log.warn(text, { [text]: [text] });
        throw new Error(text);
      },
    },
  });
  const lines = await logOf(() => assert.rejects(TestKit.of(noisy, text, { logger: stderrLogger() }).fail()));
  assert.equal(lines.length, 2);
  lines.forEach((line) => assert.match(line, /^[ -~]*FORGED[ -~]*\n$/));
  const messages: string[] = [];
  await assert.rejects(TestKit.of(noisy, "n", { logger: { log: (_level, message) => messages.push(message) } }).fail());
  assert.match(messages.join(""), /^[ -~]*FORGED[ -~]*$/);
});
