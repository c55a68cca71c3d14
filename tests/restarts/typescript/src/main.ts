// Hosts a counter and calls the counters of all three SDKs. tests/restarts/main.py describes the output.
import { setTimeout } from "node:timers/promises";

import { connect, defineActor, serve } from "@callboard/sdk";

const KEYS = 16;
const BATCH = 4;
const PAUSE_MS = 50;

const counter = (type: string) =>
  defineActor({
    type,
    initial: () => ({ last: 0 }),
    actions: {
      swap(ctx, next: number) {
        const { last } = ctx.state;
        ctx.state.last = next;
        return last;
      },
    },
  });

await serve({ actors: [counter("typescript")] });
const client = connect({ token: process.env["CALLER_TOKEN"] ?? "" });

async function load(type: string): Promise<never> {
  const definition = counter(type);
  for (let round = 0; ; round++) {
    const ref = client.ref(definition, `typescript-${round % KEYS}`);
    const first = Math.floor(round / KEYS) * BATCH;
    const expected = Array.from({ length: BATCH }, (_, index) => first + index);
    const start = performance.now();
    const replies = await Promise.all(expected.map((last) => ref.swap(last + 1).catch(String)));
    console.log(JSON.stringify({ type, expected, replies, ms: performance.now() - start }));
    await setTimeout(PAUSE_MS);
  }
}

process.stdin.once("data", () => ["python", "typescript", "java"].forEach(load));
