/** Runs the attempts of a step. It uses callbacks, because promises would be the largest cost of a short step. */
import type { AsyncResource } from "node:async_hooks";
import { randomUUID } from "node:crypto";

import type { Codec } from "../codec.js";
import type { StepOperation, WorkflowResponse } from "../gen/callboard/host/v1/workflow_pb.js";
import type { StreamType } from "../streams/definition.js";
import type { StreamWriter } from "../streams/writer.js";
import { runOutside } from "../turn/unawaited-errors.js";
import { Attempt } from "./attempt.js";
import type { ValueType } from "./definition.js";
import type { Operation, WorkflowExecution } from "./execution.js";

/** The argument of a step's body. */
export interface StepContext {
  /** The attempt's number, starting at 1. */
  readonly attempt: number;
  /** A key that is the same for all attempts. Pass it to the services that the step calls. */
  readonly idempotencyKey: string;
  /** In a compensation, the idempotency key of its step, or "" if that is unknown. In a step, its own key. */
  readonly stepKey: string;
  /** The last checkpoint of an earlier attempt, or undefined. */
  readonly checkpoint: unknown;
  /** Records the step's progress for its next attempt. It does not wait. Throws a RangeError for more than 16 KiB. */
  readonly heartbeat: (checkpoint?: unknown) => void;
  /** The size limit of the encoded result. A larger result blocks the run. */
  readonly resultBytesMax: number;
  /** Aborted when the attempt times out, its run is cancelled, or its branch loses a race. */
  readonly signal: AbortSignal;
  /** Opens this step's part of a resumable stream, and drops the values of earlier attempts. End the stream with `wf.endStream`. */
  readonly writeStream: <Value>(type: StreamType<Value>, key: string) => Promise<StreamWriter<Value>>;
}

export interface Step extends Operation {
  readonly settings: StepOperation;
  readonly codec: Codec<any>;
  readonly resultType?: ValueType | undefined;
  /** For a compensation, the idempotency key of its step. */
  readonly stepKey?: string;
  /** The async context of the step's caller. An eager attempt already runs in it. */
  readonly context: AsyncResource;
  readonly body: (step: StepContext) => unknown;
}

/** Names that the node certainly accepts. With any other name, the node checks it before the body starts. */
const PLAIN_NAME = /^[ -#%-~]{1,256}$/;

/** Runs a step until the node sends its outcome. */
export function runStep(execution: WorkflowExecution, step: Step, resolve: (value: any) => void, reject: (error: unknown) => void): void {
  const { name, settings } = step;
  /** The eager attempt, until the node has accepted it. */
  let eager: Attempt | undefined;
  let current: Attempt | undefined;
  const nonce = settings.retry?.attemptsMax === 1 && execution.reporter?.unstarted ? runOutside(randomUUID) : "";
  if (nonce !== "") {
    (execution.unstarted ??= new Map()).set(nonce, name);
  }
  const fail = (error: unknown): void => {
    execution.unstarted?.delete(nonce);
    current?.release();
    reject(error);
  };
  const follow = (frame: WorkflowResponse): void => {
    const { response } = frame;
    execution.unstarted?.delete(nonce);
    if (response.case !== "attempt") {
      current?.release();
      return resolve(execution.restore("step", name, step.codec, frame, step.resultType));
    }
    if (eager?.attempt !== response.value.number) {
      current?.release();
      current = step.context.runInAsyncScope(() => runOutside(() => new Attempt(execution, step, response.value)));
    }
    eager = undefined;
    current?.watch((value) => execution.request(step, { case: "report", value }, follow, fail));
  };
  const sendsUpdates = execution.reporter !== undefined;
  const mayBeEager = step.undo === undefined && settings.limit === undefined && !settings.retry?.attemptsMax && PLAIN_NAME.test(name);
  if (!mayBeEager || !execution.takeEager(name)) {
    return execution.request(step, { case: "step", value: { ...settings, sendsUpdates, mayBeEager, nonce } }, follow, fail);
  }
  const first = new Attempt(execution, step, undefined);
  const announce = (): void => {
    clearImmediate(immediate);
    execution.announce = undefined;
    first.onReport = undefined;
    first.isReported = first.report !== undefined;
    // A spread that adds a property is slow.
    const { $typeName, retry, timeoutMs, captured } = settings;
    const value = { $typeName, retry, timeoutMs, arguments: settings.arguments, captured, isRemote: false, sendsUpdates, mayBeEager, nonce, started: true, report: first.report };
    execution.request(step, { case: "step", value }, follow, fail);
  };
  const immediate = first.report === undefined ? setImmediate(announce) : undefined;
  current = eager = first;
  if (immediate === undefined) {
    return announce();
  }
  first.onReport = announce;
  execution.announce = announce;
}
