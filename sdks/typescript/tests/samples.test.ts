/** Tests the README samples that the README shows no test for. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { TestKit } from "@callboard/sdk/testing";

import { event } from "../samples/event.js";
import { primes } from "../samples/primes.js";

test("the event sample migrates an old state, and stores a date and a map", async () => {
  const stored = { state: { name: "Faust", at: "2026-12-18T19:30:00.000Z", seats: { a1: "Ada" } } };
  const kit = TestKit.of(event, "e", { stored });
  await kit.hold({ seat: "a2", guest: "Bo" });
  await kit.move(new Date(5));
  assert.deepEqual(kit.state, { title: "Faust", at: new Date(5), seats: new Map([["a1", "Ada"], ["a2", "Bo"]]) });
});

test("work in a thread pool does not block the host, and is cancelled with the call", async () => {
  const kit = TestKit.of(primes, "p");
  assert.equal(await kit.count(100), 25);
  const abort = new AbortController();
  const counting = kit.count(2 ** 31, { signal: abort.signal });
  const cancelled = assert.rejects(counting, { reason: "CANCELLED" });
  await new Promise((resolve) => setImmediate(resolve));
  abort.abort();
  await cancelled;
  assert.equal(kit.state.found, 25);
});
