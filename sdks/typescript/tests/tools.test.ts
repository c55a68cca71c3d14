/** Tests the client's management APIs that the conformance suite does not cover. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { status } from "@grpc/grpc-js";

import { ActorsService } from "#sdk/gen/callboard/control/v1/control_pb";
import { scripted } from "./support/grpc-server.js";

test("cancelling by request id is retried, but cancelling the running call is not", async (t) => {
  const asked: string[] = [];
  const client = await scripted(t, ActorsService.method.cancelCall, (call) => {
    const { actor, requestId } = call.request;
    asked.push(`${actor?.type}/${actor?.key} ${requestId}`);
    // Drop the response to the first request of each kind.
    if (asked.length % 2 === 1) {
      call.emit("error", { code: status.UNAVAILABLE });
    } else {
      call.write({ cancelled: true });
      call.end();
    }
  });
  const job = { type: "Job" };
  assert.equal(await client.actors.cancel(job, "j", { requestId: "r" }), true);
  await assert.rejects(client.actors.cancel(job, "j"), { reason: "CONNECTION_LOST" });
  await assert.rejects(client.actors.cancel(job, "j", { requestId: "" }), { reason: "INVALID_ARGUMENT" });
  assert.deepEqual(asked, ["Job/j r", "Job/j r", "Job/j "]);
});
