// Tests that a stream sends keep-alives before its first message, so that proxies do not close it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import { ActorError, Code, defineActor } from "@callboard/sdk";

import { setUp } from "./fixture.mjs";

const { host, send } = await setUp();
const gate = new EventTarget();
const slow = defineActor({
  type: "Slow",
  initial: () => ({}),
  actions: {
    async *rows(ctx) {
      await once(gate, ctx.self.key);
      if (ctx.self.key === "fails") {
        throw new ActorError(Code.NOT_FOUND, "GONE", "No rows.");
      }
      ctx.setReplyMetadata("x-rows", "1");
      yield "row";
    },
  },
});
await host({ actors: [slow] });

/**
 * Reads a whole stream. The action waits until the client has received its first bytes, so this function hangs unless
 * the node sends a keep-alive.
 */
async function read(key, accept) {
  const response = await send(`POST /v1/default/Slow/${key}/rows`, undefined, { accept, "callboard-timeout": "2m" });
  let text = "";
  for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
    gate.dispatchEvent(new Event(key));
    text += chunk;
  }
  return text;
}

test("a stream begins before its first message, and loses neither its metadata nor its error", async () => {
  const [events, lines, failed] = await Promise.all([
    read("events", "text/event-stream"),
    read("lines", "application/x-ndjson"),
    read("fails", "application/x-ndjson"),
  ]);
  assert.match(events, /^:\n\n.*event: metadata\n.*\ndata: \{"x-rows":"1"\}\n\n.*data: "row"\n\nevent: end\n/s);
  const parsed = (text) => text.split("\n").slice(0, -1).map((line) => JSON.parse(line));
  assert.deepEqual(parsed(lines), [{ result: "row", metadata: { "x-rows": "1" } }]);
  assert.deepEqual(parsed(failed).map(({ error }) => [error.code, error.message]), [[5, "No rows."]]);
});
