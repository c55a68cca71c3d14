/**
 * The fake node of the echo benchmark, which runs as a separate process. It keeps `window` turns in flight and prints
 * the turns per second. Each turn is for a different actor and has a 100-byte payload.
 */
import { FakeNode } from "../support/fake-node.js";
import { json, runOf } from "../support/frames.js";

const [window = 64, seconds = 4] = process.argv.slice(2).map(Number);

const node = await FakeNode.start();
process.send?.({ address: node.address });
const session = await node.session();
await session.accept();

let next = 1n;
const text = "x".repeat(98);
const state = json(text);

function turns(count: number) {
  return Array.from({ length: count }, () => {
    const turnId = next++;
    return runOf("Echo", `k${turnId % 1000n}`, [[turnId, "echo", text, 30_000]], state);
  });
}

let done = 0;
session.onResults = (count) => {
  done += count;
  session.send(...turns(count));
};
session.send(...turns(window));
// Warm up the JIT compiler first.
await new Promise((resolve) => setTimeout(resolve, 1_500));
const before = done;
const start = performance.now();
await new Promise((resolve) => setTimeout(resolve, seconds * 1_000));
const rate = (done - before) / ((performance.now() - start) / 1_000);
process.send?.({ rate });
node.stop();
process.exit(0);
