// Restate's service.
import { fiveSteps } from "./five.mjs";
import { restate, serve } from "./restate-sdk.mjs";

const five = restate.workflow({
  name: "Five",
  handlers: { run: (ctx, input) => fiveSteps(input, (name, value) => ctx.run(name, async () => value + 1)) },
});

serve(five);
