// The host that write.sh uses to populate a data directory. It makes the calls that need an SDK, and then exits.
import { connect, defineActor, serve, to } from "../../../../sdks/typescript/dist/index.js";

const Counter = defineActor({
  type: "Counter",
  history: { revisions: 10 },
  perAction: { gone: { retry: { attempts: 1 } } },
  initial: () => 0,
  actions: {
    add: (ctx, amount) => (ctx.state += amount),
    total: (ctx) => ctx.state,
    notify(ctx) {
      ctx.tell(to(Counter, "c").gone());
    },
    gone() {
      throw new Error("this call becomes a dead letter");
    },
  },
});

const host = await serve({ actors: [Counter] });
const client = connect();
const counter = (key) => client.ref(Counter, key);
for (const [key, amount] of [["a", 10], ["b", 1], ["b", 2], ["b", 4], ["Zoë 🎭", 9]]) {
  await counter(key).add(amount);
}
await client.send(counter("a"), Counter.actions.add, 100, { delay: "500000h" });
await counter("c").notify();
while ((await client.deadLetters.list().next()).done) {
  await new Promise((resolve) => setTimeout(resolve, 50));
}
await host.stop();
process.exit();
