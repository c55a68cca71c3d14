/** Encodes the requests of workflows. Encoding by schema would be the largest cost of an eager step. */
import type { WorkflowRequest } from "../gen/callboard/host/v1/workflow_pb.js";
import { FieldWriter } from "../wire/field-writer.js";
import { encodeFrame } from "./frames.js";
import { writeInteger, writePayload, writeString } from "./result-frame.js";

const writer = new FieldWriter();

/** Encodes a `ConnectRequest` with one request. A step that already has its result is written field by field. */
export function workflowRequest(value: WorkflowRequest): Uint8Array {
  const step = value.request.case === "step" ? value.request.value : undefined;
  if (step?.report?.outcome.case !== "value" || step.retry || step.limit) {
    return encodeFrame({ case: "workflowRequest", value });
  }
  const out = writer.start();
  out.begin(1); // ConnectRequest.frames
  out.begin(12); // HostFrame.workflow_request
  out.integer(1, value.turnId);
  writeInteger(out, 2, value.index);
  writeString(out, 3, value.name);
  writeInteger(out, 4, Number(value.hasUndo));
  writeInteger(out, 5, Number(value.shielded));
  out.begin(6); // WorkflowRequest.step
  writeInteger(out, 2, Number(step.timeoutMs));
  writeInteger(out, 4, Number(step.started));
  writePayload(out.begin(5), 1, step.report.outcome.value);
  out.end();
  writePayload(out, 6, step.arguments);
  writeInteger(out, 7, Number(step.sendsUpdates));
  writeInteger(out, 8, Number(step.mayBeEager));
  writeString(out, 9, step.nonce);
  writeString(out, 10, step.captured);
  return out.end().end().end().finish();
}
