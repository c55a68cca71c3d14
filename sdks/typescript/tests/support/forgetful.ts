/**
 * A host program whose actions do not await their work. If it is given an argument, it also throws an unrelated error.
 * With the argument "timer", the error is thrown in a timer that an action set. Otherwise it is thrown outside any
 * action.
 */
import { defineActor, jsonAction, serve } from "@callboard/sdk";

import { FakeNode } from "./fake-node.js";
import { reply, runOf } from "./frames.js";

const audit = { type: "Audit", actions: { note: jsonAction("note") } };
let told = 0;
let allTold: () => void = () => undefined;
const shop = defineActor({
  type: "Shop",
  initial: () => ({ sold: 0 }),
  actions: {
    buy(ctx) {
      ctx.state.sold += 1;
      void ctx.ref(audit, "main").note();
      return "bought";
    },
    help(ctx) {
      void (async () => {
        await null;
        ctx.state.sold += 1;
      })();
    },
    expire(ctx) {
      setTimeout(() => {
        ctx.state.sold = 0;
      });
    },
    fail() {
      setTimeout(() => {
        throw new Error("a mistake of its own");
      });
    },
    async mail() {
      await null;
      void Promise.reject(new Error("no mail today"));
    },
  },
});

const node = await FakeNode.start();
const serving = serve({
  actors: [shop],
  server: node.address,
  handleSignals: false,
  logger: {
    log(_level, message, { actor, action, error }) {
      if (/did not await|after the turn ended/.test(message)) {
        const { reason, message: text } = error as { reason?: string; message: string };
        console.log(actor, action, reason ?? text);
        told += 1;
        if (told === 4) {
          allTold();
        }
      }
    },
  },
});
const session = await node.session();
await session.accept();
await serving;
if (process.argv[2] === "timer") {
  session.send(runOf("Shop", "s", [[1n, "fail"]]));
  await new Promise(() => undefined);
} else if (process.argv[2] !== undefined) {
  await new Promise(() => void Promise.reject(new Error("a mistake of its own")));
}
const all = new Promise<void>((resolve) => {
  allTold = resolve;
});
session.send(runOf("Shop", "s", [[1n, "buy"]]));
console.log(reply(await session.next("result")));
session.send(runOf("Shop", "s", [[2n, "help"], [3n, "mail"], [4n, "expire"]]));
await session.next("result");
await all;
process.exit(0);
