/** Hosts the store's actors until the process is stopped. Connects to CALLBOARD_SERVER (default: 127.0.0.1:7070). */
import { serve } from "@callboard/sdk";

import { entry } from "./entry.js";

await serve({ actors: [entry] });
