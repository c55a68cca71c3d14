/** Runs the attempts of a step. It uses callbacks, because promises would be the largest cost of a short step. */
import { createHash } from "node:crypto";

import type { Codec } from "../codec.js";
import { CallboardError, Code, isCallboardError, isCrash, messageOf } from "../errors.js";
import type { StepOperation, StepReport, WorkflowResponse } from "../gen/callboard/host/v1/workflow_pb.js";
import { stackTrace } from "../stack.js";
import type { StreamType } from "../streams/definition.js";
import { streamAddress } from "../streams/definition.js";
import type { StreamWriter } from "../streams/writer.js";
import { StreamWriters } from "../streams/writers.js";
import type { TurnSpan } from "../telemetry.js";
import { beginSpan } from "../telemetry.js";
import { isThenable } from "../turn/execution.js";
import { runAs } from "../turn/unawaited-errors.js";
import type { Operation, WorkflowExecution } from "./execution.js";

/** The argument of a step's body. */
export interface StepContext {
  /** The attempt's number, starting at 1. */
  readonly attempt: number;
  /** A key that is the same for all attempts. Pass it to the services that the step calls. */
  readonly idempotencyKey: string;
  /** Aborted when the attempt times out, its run is cancelled, or its branch loses a race. */
  readonly signal: AbortSignal;
  /** Opens this step's part of a resumable stream, and drops the values of earlier attempts. End the stream with `wf.endStream`. */
  readonly writeStream: <Value>(type: StreamType<Value>, key: string) => Promise<StreamWriter<Value>>;
}

export interface Step extends Operation {
  readonly settings: StepOperation;
  readonly codec: Codec<any>;
  readonly body: (step: StepContext) => unknown;
}

export const EMPTY = { $typeName: "callboard.host.v1.WorkflowEmpty" } as const;
const WATCH_AFTER_MS = 100;
/** Names that the node certainly accepts. With any other name, the node checks it before the body starts. */
const PLAIN_NAME = /^[ -#%-~]{1,256}$/;

/** Runs a step until the node sends its outcome. */
export function runStep(execution: WorkflowExecution, step: Step, resolve: (value: any) => void, reject: (error: unknown) => void): void {
  const { name, settings } = step;
  let current: Attempt | undefined;
  const fail = (error: unknown): void => {
    current?.abandon();
    reject(error);
  };
  const follow = ({ response }: WorkflowResponse): void => {
    if (response.case !== "attempt") {
      current?.abandon();
      return resolve(execution.decode(step.codec, response.case === "value" ? response.value : undefined));
    }
    const attempt = current?.attempt === response.value.number ? current : new Attempt(execution, step, response.value.number, response.value.idempotencyKey);
    current = undefined;
    attempt.watch((value) => execution.request(step, { case: "report", value }, follow, reject));
  };
  const mayStart = step.undo === undefined && settings.limit === undefined && settings.retry?.attemptsMax !== 1 && PLAIN_NAME.test(name);
  if (!mayStart || !execution.takeEager(name)) {
    return execution.request(step, { case: "step", value: settings }, follow, reject);
  }
  const first = new Attempt(execution, step, 1, undefined);
  const announce = (): void => {
    clearImmediate(immediate);
    execution.announce = undefined;
    first.onReport = undefined;
    execution.request(step, { case: "step", value: { ...settings, started: true, report: first.report } as StepOperation }, follow, fail);
  };
  const immediate = first.report === undefined ? setImmediate(announce) : undefined;
  current = first;
  if (immediate === undefined) {
    return announce();
  }
  first.onReport = announce;
  execution.announce = announce;
}

/** One attempt, which starts when it is created. Most bodies use neither the signal nor the key, so both are lazy. */
class Attempt implements StepContext {
  readonly attempt: number;
  /** The outcome, once the body has ended or was abandoned. */
  report: StepReport | undefined;
  onReport: ((report: StepReport) => void) | undefined;
  readonly #execution: WorkflowExecution;
  readonly #step: Step;
  readonly #span: TurnSpan | undefined;
  #key: string | undefined;
  #controller: AbortController | undefined;
  #timer: NodeJS.Timeout | undefined;
  #writers: StreamWriters | undefined;

  constructor(execution: WorkflowExecution, step: Step, number: number, key: string | undefined) {
    const span = beginSpan(execution.spec, step.name, number);
    this.attempt = number;
    this.#execution = execution;
    this.#step = step;
    this.#key = key;
    this.#span = span;
    try {
      const run = (): unknown => step.body(this);
      const result = runAs({ actor: execution.spec.actor, action: step.name, isStep: true }, span === undefined ? run : () => span.around(run));
      if (isThenable(result) || this.#writers !== undefined) {
        execution.attempts.add(this);
        Promise.resolve(result).then((value) => this.#closeWriters(value), (error: unknown) => this.#threw(error));
      } else {
        this.#returned(result);
      }
    } catch (error) {
      this.#threw(error);
    }
  }

  get idempotencyKey(): string {
    return (this.#key ??= createHash("sha256").update(`${this.#execution.token}\n${this.#step.name}`).digest("hex").slice(0, 32));
  }

  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal;
  }

  /** It is a getter, so that a body can destructure its argument. */
  get writeStream(): StepContext["writeStream"] {
    return async (type, key) => {
      if (this.report !== undefined || this.#controller?.signal.aborted) {
        throw this.#endedError();
      }
      this.#writers ??= new StreamWriters({ polls: true, send: (write) => this.#execution.write(write) }, this.#step.name);
      return this.#writers.open(streamAddress(type, key));
    };
  }

  /** Passes the outcome to `onReport`. Until then, lets the node stop the attempt. */
  watch(onReport: (report: StepReport) => void): void {
    if (this.report !== undefined) {
      return onReport(this.report);
    }
    const stop = ({ response }: WorkflowResponse): void => {
      if (response.case === "stopWithinMs" && this.report === undefined) {
        this.#timer = setTimeout(() => this.abandon(), response.value);
        this.#abort();
      }
    };
    this.onReport = onReport;
    this.#timer = setTimeout(() => this.#execution.send(this.#step, { case: "watch", value: EMPTY }, stop), WATCH_AFTER_MS);
  }

  /** Aborts the body if it is still running, and ignores its outcome. */
  abandon(): void {
    if (this.report === undefined) {
      this.#span?.end(undefined);
      this.#end({ case: undefined });
      this.#abort();
    }
  }

  #abort(): void {
    (this.#controller ??= new AbortController()).abort();
    this.#writers?.interrupt(this.#controller.signal.reason);
  }

  #endedError(): CallboardError {
    return new CallboardError(Code.CANCELLED, "CANCELLED", `The attempt of the step "${this.#step.name}" has ended, and cannot write to a stream.`);
  }

  #closeWriters(result: unknown): void {
    if (this.#writers === undefined) {
      return this.#returned(result);
    }
    this.#writers.close().then(() => this.#returned(result), (error: unknown) => this.#threw(error));
  }

  #returned(result: unknown): void {
    if (this.report !== undefined) {
      return;
    }
    let outcome: StepReport["outcome"];
    try {
      outcome = { case: "value", value: this.#execution.encode(this.#step.codec, result) };
    } catch (error) {
      outcome = { case: "invalidResult", value: messageOf(error) };
    }
    this.#span?.end({ outcome: { case: "reply", value: undefined } });
    this.#end(outcome);
  }

  #threw(error: unknown): void {
    // An exception is the usual response to an abort, and so is not worth a log line.
    if (this.report !== undefined || (this.#controller?.signal.aborted && !isCallboardError(error))) {
      return this.abandon();
    }
    const outcome = { case: "error", value: this.#execution.errorOf(error, this.#step.name) } as const;
    const trace = isCrash(error) ? stackTrace(error) : "";
    this.#span?.end({ outcome, stackTrace: trace }, error);
    this.#end(outcome, trace);
  }

  #end(outcome: StepReport["outcome"], trace = ""): void {
    clearTimeout(this.#timer);
    this.#execution.attempts.delete(this);
    this.#writers?.fail(this.#endedError());
    this.report = { $typeName: "callboard.host.v1.StepReport", outcome, stackTrace: trace };
    this.onReport?.(this.report);
  }
}
