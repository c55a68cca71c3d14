import { serve } from "@callboard/sdk";

import { counter } from "./counter.js";

// The code up to here runs in every process. The code after serve runs only in the supervisor.
const host = await serve({ actors: [counter], workers: 2 });
console.log(`${host.health().workers} workers are connected`);
