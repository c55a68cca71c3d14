/** Tests the README's samples, except for those whose test is in the README itself. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import type { AddressInfo } from "node:net";
import { createConnection } from "node:net";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { CallboardError, Code } from "@callboard/sdk";
import { TestKit } from "@callboard/sdk/testing";

import { event } from "../samples/event.js";
import { primes } from "../samples/primes.js";
import { hotel, trip } from "../samples/trip.js";
import { realNode, until } from "./support/real-node.js";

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

test("the web sample serves a request that is open at SIGTERM, then exits with code 0", async (t) => {
  const { server } = await realNode(event);
  const env = { ...process.env, CALLBOARD_SERVER: server, PORT: "0" };
  const program = fileURLToPath(new URL("../samples/web.js", import.meta.url));
  const child = spawn(process.execPath, [program], { env, stdio: ["ignore", "pipe", "ignore"] });
  t.after(() => child.kill("SIGKILL"));
  const exited = once(child, "exit");
  const [line] = (await once(createInterface(child.stdout), "line")) as [string];
  const { port } = JSON.parse(line) as AddressInfo;

  // Leave the request's headers unfinished, so that it calls the actor only after the signal.
  const socket = createConnection(port, "127.0.0.1");
  await new Promise((resolve) => socket.write("GET / HTTP/1.1\r\nHost: test\r\n", resolve));
  const ready = (): Promise<number | undefined> =>
    fetch(`http://127.0.0.1:${port}/ready`).then(({ status }) => status, () => undefined);
  assert.equal(await ready(), 200);
  child.kill("SIGTERM");
  assert.equal(await until(ready, (status) => status === undefined), undefined);

  socket.write("Connection: close\r\n\r\n");
  assert.match(await text(socket), /^HTTP\/1.1 200 [^]*\r\n\r\n1\n$/);
  assert.deepEqual(await exited, [0, null]);
});

test("the saga sample cancels a booking whose replies were all lost, and only a booking that exists", async () => {
  for (const takesEffect of [true, false]) {
    const kit = TestKit.of(trip, "t1");
    const bookings = new Set(["other"]);
    kit.stub(hotel, {
      book({ id }) {
        if (takesEffect) {
          bookings.add(id);
        }
        throw new CallboardError(Code.UNAVAILABLE, "OUTCOME_UNKNOWN", "The reply was lost.", { retry: "same-id" });
      },
      cancelIfBooked: (id) => void bookings.delete(id),
    });
    await kit.book(2);
    await kit.clock.advance("1h");
    assert.equal(await kit.status(), "compensated");
    assert.deepEqual([...bookings], ["other"]);
  }
});
