/** Tests calls of generated services against an ordinary gRPC server. */
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import type { TestContext } from "node:test";
import { test } from "node:test";

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import type { handleServerStreamingCall, handleUnaryCall } from "@grpc/grpc-js";
import { Server } from "@grpc/grpc-js";

import { Code, ServiceClient } from "@callboard/sdk";

import { Gauge } from "./gen/explicit_pb.js";
import { Page, RenderRequestSchema, Search } from "./gen/routes_pb.js";
import { listen } from "./support/grpc-server.js";

/** Starts a server and returns a client, and a way to wait for the end of a stream. */
async function served(t: TestContext): Promise<{ client: ServiceClient; events: EventEmitter }> {
  const server = new Server();
  const events = new EventEmitter();
  // The first field of each message is a string.
  const write = (name: string): Buffer => Buffer.from(toBinary(RenderRequestSchema, create(RenderRequestSchema, { name })));
  const read = (bytes: Buffer): string[] => fromBinary(RenderRequestSchema, bytes).name.split(" ");
  const render: handleUnaryCall<string[], string> = (call, done) =>
    done(null, call.request.map((name) => call.metadata.get(name)).join(" "));
  const find: handleServerStreamingCall<string[], string> = (call) => {
    call.on("cancelled", () => events.emit("over"));
    call.request.forEach((word) => call.write(word));
    if (call.request.includes("fail")) {
      call.emit("error", { code: Code.NOT_FOUND, details: "no more" });
    } else if (!call.request.includes("wait")) {
      call.end();
    }
  };
  server.register("/matrix.routes.Page/Render", render, write, read, "unary");
  server.register("/matrix.routes.Search/Find", find, write, read, "serverStream");
  const client = new ServiceClient({ server: await listen(server), system: "shop", token: "t" });
  t.after(() => {
    client.close();
    server.forceShutdown();
  });
  return { client, events };
}

test("a call of an actor service carries key, system, token and metadata", async (t) => {
  const { client } = await served(t);
  const name = "callboard-actor-key callboard-system authorization trace";
  const reply = await client.stub(Page).render({ name }, { key: "a/é 1%", metadata: { Trace: "7" } });
  assert.equal(reply.contentType, "a/%C3%A9%201%25 shop Bearer t 7");
  // @ts-expect-error The request has no such field.
  await assert.rejects(client.stub(Gauge).set({ name }), { code: Code.UNIMPLEMENTED });
});

test("a stream yields its messages and then ends", async (t) => {
  const search = (await served(t)).client.stub(Search);
  const heard: string[] = [];
  const hear = async (name: string): Promise<void> => {
    for await (const reply of search.find({ name }, name === "wait" ? { timeout: 10 } : {})) {
      heard.push(reply.name);
    }
  };
  await hear("a b");
  await assert.rejects(hear("c d fail"), { code: Code.NOT_FOUND });
  assert.deepEqual(heard, ["a", "b", "c", "d", "fail"]);
  await assert.rejects(hear("wait"), { code: Code.DEADLINE_EXCEEDED });
});

test("leaving, aborting and closing each cancel a stream", async (t) => {
  const { client, events } = await served(t);
  for (const how of ["leave", "abort", "close"]) {
    const controller = new AbortController();
    const replies = client.stub(Search).find({ name: "wait" }, { signal: controller.signal });
    await replies.next();
    const over = once(events, "over");
    if (how === "leave") {
      await replies.return?.();
    } else {
      how === "abort" ? controller.abort() : client.close();
      await assert.rejects(replies.next(), { code: Code.CANCELLED });
    }
    await over;
  }
  await assert.rejects(client.stub(Page).render({}), /client was closed/);
});
