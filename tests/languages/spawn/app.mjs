// A Node application that speaks only Spawn's protocol. It follows the behaviour of Spawn's Node SDK: it registers
// once, reads a request from a single chunk, and answers 400 without a body when an action throws.

import { once } from "node:events";
import { createServer } from "node:http";

import { all, encode, text } from "./protobuf.mjs";

const { PROXY_HTTP_PORT = 9001, USER_FUNCTION_PORT = 8090, PROXY_ACTOR_SYSTEM_NAME: system = "spawn-system" } = process.env;
const UNNAMED = 2;

const pack = (value) => ({ 1: "type.googleapis.com/eigr.functions.protocol.JSONType", 2: { 1: JSON.stringify(value) } });
const unpack = (bytes, ...path) => JSON.parse(text(bytes, ...path, 2, 1));
const invocation = (parent, name, action, value) => ({ 1: { 1: system }, 2: { 1: { 1: name } }, 3: action, 4: pack(value), 11: parent });

async function send(path, message) {
  const response = await fetch(`http://127.0.0.1:${PROXY_HTTP_PORT}/api/v1/system${path}`, { method: "POST", body: encode(message) });
  const bytes = Buffer.from(await response.arrayBuffer());
  if (text(bytes, 1, 1) !== "1") throw new Error(text(bytes, 1, 2));
  return bytes;
}

const actions = {
  note: (_, state, { amount }) => ({ 3: { 1: pack({ ...state, told: state.told + amount }) } }),

  async pass(turn, state, { amount, route: [next, ...route] }) {
    const context = { 1: pack({ ...state, total: state.total + amount }) };
    if (!next) return { 3: context, 4: pack({ hops: 1 }) };
    const name = text(turn, 1, 1);
    const callId = all(turn, 3, 4).find((entry) => text(entry, 1) === "callboard-call-id");
    const call = { ...invocation(next, name, "pass", { amount, route }), 8: { 1: "idempotency-key", 2: text(callId, 2) } };
    const { hops } = unpack(await send(`/${system}/actors/${name}/invoke`, call), 4);
    return { 3: context, 4: pack({ hops: hops + 1 }), 5: { 1: { 1: invocation(next, name, "note", { amount }) } } };
  },
};

const server = createServer((request, response) =>
  request.on("data", async (turn) => {
    try {
      response.end(encode(await actions[text(turn, 2)](turn, unpack(turn, 3, 1), unpack(turn, 4))));
    } catch (error) {
      console.error(error);
      response.writeHead(400).end();
    }
  }),
);
await once(server.listen(USER_FUNCTION_PORT, "127.0.0.1"), "listening");

const actor = {
  1: { 1: "RelaySpawn", 2: system },
  2: { 2: pack({ total: 0, told: 0 }) },
  3: { 1: UNNAMED, 2: 1 },
  4: Object.keys(actions).map((name) => ({ 1: name })),
};
await send("", { 1: { 1: "nodejs_sdk" }, 2: { 1: system, 2: { 1: { 1: "RelaySpawn", 2: actor } } } });
