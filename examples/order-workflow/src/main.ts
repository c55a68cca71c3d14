/** Hosts the stock and the workflows until the process is stopped. Connects to CALLBOARD_SERVER (default: 127.0.0.1:7070). */
import { serve } from "@callboard/sdk";

import { defineWorkflows } from "./order.js";
import { Mail, Payments } from "./services.js";
import { stock } from "./stock.js";

const { order, notify } = defineWorkflows(new Payments(), new Mail());
await serve({ actors: [stock], workflows: [order, notify] });
