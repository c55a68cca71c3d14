// The code in Temporal's sandbox. Local activities would be faster, but their results are not stored before the next one starts.
import { proxyActivities } from "@temporalio/workflow";

import { fiveSteps } from "./five.mjs";

const { increment } = proxyActivities({ startToCloseTimeout: "5m" });

export const five = (input) => fiveSteps(input, (_, value) => increment(value));
