/** Hosts the counter until the process is stopped. Connects to CALLBOARD_SERVER (default: 127.0.0.1:7070). */
import { serve } from "@callboard/sdk";

import { Incrementor } from "./incrementor.js";

await serve({ actors: [Incrementor] });
