/** Hosts the order actor until the process is stopped. Connects to CALLBOARD_SERVER (default: 127.0.0.1:7070). */
import { serve } from "@callboard/sdk";

import { order } from "./order.js";

await serve({ actors: [order] });
