/** Runs the auction until Ctrl+C, with two lots that are open for five and ten minutes. */
import { Lot } from "./lot.js";
import { startStack } from "./stack.js";

const stack = await startStack(Number(process.env.PORT ?? 8080));
for (const signal of ["SIGINT", "SIGTERM"]) {
  process.once(signal, () => void stack.stop());
}
await stack.seller.ref(Lot, "vase").open({ title: "A blue vase", durationMs: 300_000, extensionMs: 30_000 });
await stack.seller.ref(Lot, "clock").open({ title: "A station clock", durationMs: 600_000, extensionMs: 30_000 });
console.log(`Auction: ${stack.site}/`);
console.log(`Console: ${stack.node}/console/ (admin key: ${stack.adminKey})`);
