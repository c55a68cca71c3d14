/** Serves the JSON conformance types as an HTTP host. run-http.sh starts it behind `callboard proxy`. */
import { createServer } from "node:http";

import { endpointAddress, requestListener } from "@callboard/sdk/http";

import { jsonActors } from "./host.js";

createServer(requestListener({ actors: jsonActors })).listen(endpointAddress());
