/** Tests the client's management APIs that the conformance suite does not cover. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { Server, ServerCredentials, status } from "@grpc/grpc-js";

import { connect } from "@callboard/sdk";
import type { CancelCallRequest, CancelCallResponse } from "#sdk/gen/callboard/control/v1/control_pb";
import { CancelCallRequestSchema, CancelCallResponseSchema } from "#sdk/gen/callboard/control/v1/control_pb";

test("cancelling by request id is retried, but cancelling the running call is not", async () => {
  const asked: string[] = [];
  const server = new Server();
  const cancelCall = {
    path: "/callboard.control.v1.ActorsService/CancelCall",
    requestStream: false,
    responseStream: false,
    requestSerialize: (request: CancelCallRequest) => Buffer.from(toBinary(CancelCallRequestSchema, request)),
    requestDeserialize: (bytes: Buffer) => fromBinary(CancelCallRequestSchema, bytes),
    responseSerialize: (response: CancelCallResponse) => Buffer.from(toBinary(CancelCallResponseSchema, response)),
    responseDeserialize: (bytes: Buffer) => fromBinary(CancelCallResponseSchema, bytes),
  } as const;
  server.addService({ cancelCall }, {
    cancelCall({ request }: { request: CancelCallRequest }, answer: (error: object | null, response?: CancelCallResponse) => void) {
      asked.push(`${request.actor?.type}/${request.actor?.key} ${request.requestId}`);
      // Drop the response to the first request of each kind.
      if (asked.length % 2 === 1) {
        answer({ code: status.UNAVAILABLE });
      } else {
        answer(null, create(CancelCallResponseSchema, { cancelled: true }));
      }
    },
  });
  const port = await new Promise<number>((resolve, reject) => {
    server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, bound) => (error === null ? resolve(bound) : reject(error)));
  });
  const client = connect(`127.0.0.1:${port}`);
  const job = { type: "Job" };
  assert.equal(await client.actors.cancel(job, "j", { requestId: "r" }), true);
  await assert.rejects(client.actors.cancel(job, "j"), { reason: "CONNECTION_LOST" });
  await assert.rejects(client.actors.cancel(job, "j", { requestId: "" }), { reason: "INVALID_ARGUMENT" });
  assert.deepEqual(asked, ["Job/j r", "Job/j r", "Job/j "]);
  client.close();
  server.forceShutdown();
});
