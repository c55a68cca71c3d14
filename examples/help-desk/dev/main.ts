/** Runs the help desk with sample data until Ctrl+C. */
import { agents, tickets } from "./samples.js";
import { startStack } from "./stack.js";

const { site, adminKey, load, stop } = await startStack(Number(process.env.PORT ?? 8080));
for (const signal of ["SIGINT", "SIGTERM"]) {
  process.once(signal, () => void stop());
}
await load([...agents, ...tickets]);
console.log(`Help desk: ${site.url}/`);
console.log(`Console:   ${site.node}/console/`);
console.log(`export CALLBOARD_SERVER=${site.node} CALLBOARD_TOKEN=${adminKey}`);
