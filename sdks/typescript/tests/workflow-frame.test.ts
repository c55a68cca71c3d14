/** Checks the field numbers of the fast encoder against the schema. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { create, fromBinary } from "@bufbuild/protobuf";

import { ConnectRequestSchema } from "#sdk/gen/callboard/host/v1/host_pb";
import { WorkflowRequestSchema } from "#sdk/gen/callboard/host/v1/workflow_pb";
import { workflowRequest } from "#sdk/host/workflow-frame";

test("each field of an eager step is encoded", () => {
  const payload = { contentType: "a", typeUrl: "b", data: new Uint8Array(200) };
  const steps = [{ timeoutMs: 5n }, { started: true }, { arguments: payload }, { sendsUpdates: true }, { mayBeEager: true }, { nonce: "n" }, { captured: "c" }, { retry: {} }, { limit: {} }];
  for (const [index, step] of steps.entries()) {
    const value = { ...step, report: { outcome: { case: "value", value: index === 0 ? {} : payload } } } as const;
    const request = create(WorkflowRequestSchema, { turnId: 2n ** 60n, index, name: "pay", hasUndo: index === 1, shielded: index === 2, request: { case: "step", value } });
    assert.deepEqual(fromBinary(ConnectRequestSchema, new Uint8Array(workflowRequest(request))).frames[0]?.frame.value, request);
  }
});
