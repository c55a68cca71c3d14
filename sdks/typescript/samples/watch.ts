import { connect } from "@callboard/sdk";

import { counter } from "./counter.js";

const client = connect();
for await (const { actor, running } of client.actors.list(counter, { only: "stuck" })) {
  console.log(actor.key, running?.action, running?.since);
}
console.log((await client.failures(counter)).turns[0]?.stackTrace);
for await (const turn of await client.trace(counter, { slowerThan: "50ms" })) {
  console.log(turn.actor.key, turn.action, turn.hostMs);
}
client.close();
