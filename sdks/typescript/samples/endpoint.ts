import { createServer } from "node:http";

import { endpointAddress, requestListener } from "@callboard/sdk/http";

import { counter } from "./counter.js";

createServer(requestListener({ actors: [counter] })).listen(endpointAddress());
