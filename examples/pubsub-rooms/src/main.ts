/** Hosts rooms and members until the process is stopped. Connects to CALLBOARD_SERVER (default: 127.0.0.1:7070). */
import { serve } from "@callboard/sdk";

import { member, room } from "./rooms.js";

await serve({ actors: [room, member] });
