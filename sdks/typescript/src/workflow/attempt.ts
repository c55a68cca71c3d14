/** Runs the body of a step once, and encodes its outcome. */
import { createHash } from "node:crypto";

import { CallboardError, Code, errorToWire, isCallboardError, isCrash, messageOf } from "../errors.js";
import type { StepAttempt, StepReport, WorkflowResponse } from "../gen/callboard/host/v1/workflow_pb.js";
import type { Payload } from "../gen/callboard/type/v1/type_pb.js";
import { stackTrace } from "../stack.js";
import { streamAddress } from "../streams/definition.js";
import type { StreamWrite } from "../streams/writer.js";
import { StreamWriters } from "../streams/writers.js";
import type { TurnSpan } from "../telemetry.js";
import { beginSpan } from "../telemetry.js";
import type { CallOutcome } from "../turn/calls.js";
import { isThenable } from "../turn/execution.js";
import { runAs } from "../turn/unawaited-errors.js";
import { describeError } from "./error-classes.js";
import type { WorkflowExecution } from "./execution.js";
import type { Step, StepContext } from "./step.js";
import { ANY_VALUE } from "./values.js";

/** Informs the node of attempts outside the requests of their turn. */
export interface AttemptReporter {
  /** False if the end of an execution aborts its attempts. */
  readonly outlivesTurn: boolean;
  add(attempt: Attempt): void;
  remove(attempt: Attempt): void;
  /** Sends the attempt's state now, and then regularly. */
  update(attempt: Attempt): Promise<void>;
  /** The attempt has a new checkpoint. */
  heartbeat(attempt: Attempt): void;
  /** Waits a short time for the confirmation of the last checkpoint. */
  flushCheckpoint(attempt: Attempt): Promise<void>;
  write(attempt: Attempt, write: StreamWrite): Promise<CallOutcome>;
  /** Reports an operation of a suspended execution. */
  missed(execution: WorkflowExecution, name: string): void;
  /** Reports a step whose body will never start. It is absent if the proxy does that. */
  unstarted?(execution: WorkflowExecution, name: string, nonce: string): void;
}

export const EMPTY = { $typeName: "callboard.host.v1.WorkflowEmpty" } as const;
export const NO_REPORT: StepReport = { $typeName: "callboard.host.v1.StepReport", outcome: { case: undefined }, stackTrace: "", errorClass: "", afterAbort: false };
const KEY_LENGTH = 32;
const WATCH_AFTER_MS = 100;
const CHECKPOINT_BYTES_MAX = 16 * 1_024;

/** Returns the idempotency key that the node gives a step. */
export function deriveKey(token: string, name: string): string {
  return createHash("sha256").update(`${token}\n${name}`).digest("hex").slice(0, KEY_LENGTH);
}

/** One attempt, which starts when it is created. Most bodies use neither the signal nor the key, so both are lazy. */
export class Attempt implements StepContext {
  readonly attempt: number;
  /** The outcome, once the body has ended. */
  report: StepReport | undefined;
  /** When the body ended, by the monotonic clock. */
  endedAt: number | undefined;
  onReport: ((report: StepReport) => void) | undefined;
  /** True once a request of the turn has the outcome. */
  isReported = false;
  /** When the body was aborted, by the monotonic clock. */
  abortedAt: number | undefined;
  endedByAbort = false;
  unsavedCheckpoint: Payload | undefined;
  readonly execution: WorkflowExecution;
  readonly step: Step;
  readonly #span: TurnSpan | undefined;
  readonly #checkpoint: Payload | undefined;
  #isDetached = false;
  #afterDrain = false;
  #key: string | undefined;
  #controller: AbortController | undefined;
  #timer: NodeJS.Timeout | undefined;
  #writers: StreamWriters | undefined;

  constructor(execution: WorkflowExecution, step: Step, granted: StepAttempt | undefined) {
    const number = granted?.number ?? 1;
    const span = beginSpan(execution.spec, step.name, number);
    this.attempt = number;
    this.execution = execution;
    this.step = step;
    this.#key = granted?.idempotencyKey;
    this.#checkpoint = granted?.checkpoint;
    this.#span = span;
    execution.attempts.add(this);
    execution.reporter?.add(this);
    try {
      const run = (): unknown => step.body(this);
      const result = runAs({ actor: execution.spec.actor, action: step.name, isStep: true }, span === undefined ? run : () => span.around(run));
      if (isThenable(result) || this.#writers !== undefined) {
        Promise.resolve(result).then((value) => this.#closeWriters(value), (error: unknown) => this.#threw(error));
      } else {
        this.#returned(result);
      }
    } catch (error) {
      this.#threw(error);
    }
  }

  get idempotencyKey(): string {
    return (this.#key ??= deriveKey(this.execution.token, this.step.name));
  }

  get stepKey(): string {
    return this.step.stepKey ?? this.idempotencyKey;
  }

  get checkpoint(): unknown {
    return ANY_VALUE.decode(this.#checkpoint);
  }

  get heartbeat(): StepContext["heartbeat"] {
    return (checkpoint) => {
      if (checkpoint !== undefined) {
        this.unsavedCheckpoint = this.execution.encode(ANY_VALUE, checkpoint, CHECKPOINT_BYTES_MAX);
        this.execution.reporter?.heartbeat(this);
      }
    };
  }

  get resultBytesMax(): number {
    return this.execution.payloadBytesMax;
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
      this.#writers ??= new StreamWriters({ polls: true, send: (write) => this.execution.reporter?.write(this, write) ?? this.execution.write(write) }, this.step.name);
      return this.#writers.open(streamAddress(type, key));
    };
  }

  /** Passes the outcome to `onReport`. Until then, lets the node stop the attempt. */
  watch(onReport: (report: StepReport) => void): void {
    if (this.#isDetached) {
      return;
    }
    if (this.report !== undefined) {
      this.isReported = true;
      return onReport(this.report);
    }
    const stop = ({ response }: WorkflowResponse): void => {
      if (response.case === "stopWithinMs" && this.report === undefined) {
        this.#timer = setTimeout(() => {
          onReport(NO_REPORT);
          this.#writers?.fail(this.#endedError());
          this.detach();
        }, response.value);
        this.abort();
      }
    };
    this.onReport = onReport;
    this.#timer = setTimeout(() => this.execution.send(this.step, { case: "watch", value: EMPTY }, stop), WATCH_AFTER_MS);
  }

  /** Handles the response that ends the turn's interest in this attempt. */
  release(): void {
    if (this.isReported) {
      this.execution.attempts.delete(this);
      this.execution.reporter?.remove(this);
    } else if (!this.#isDetached) {
      this.abort();
      this.detach();
    }
  }

  /** Leaves the attempt to the reporter, because the turn will not confirm the body's end. */
  detach(): void {
    const { attempts, reporter } = this.execution;
    clearTimeout(this.#timer);
    this.#isDetached = true;
    this.onReport = undefined;
    attempts.delete(this);
    void reporter?.update(this);
    if (!reporter?.outlivesTurn) {
      this.abort();
    }
  }

  /** Asks the body to stop, unless it has ended. */
  abort(): void {
    if (this.report === undefined && this.abortedAt === undefined) {
      this.abortedAt = performance.now();
      (this.#controller ??= new AbortController()).abort();
      this.#writers?.interrupt(this.#controller.signal.reason);
    }
  }

  abortAfterDrain(): void {
    this.#afterDrain = true;
    this.abort();
  }

  confirmCheckpoint(checkpoint: Payload | undefined): void {
    if (this.unsavedCheckpoint === checkpoint) {
      this.unsavedCheckpoint = undefined;
    }
  }

  #endedError(): CallboardError {
    return new CallboardError(Code.CANCELLED, "CANCELLED", `The attempt of the step "${this.step.name}" has ended, and cannot write to a stream.`);
  }

  #closeWriters(result: unknown): void {
    if (this.#writers === undefined) {
      return this.#returned(result);
    }
    this.#writers.close().then(() => this.#returned(result), (error: unknown) => this.#threw(error));
  }

  #returned(result: unknown): void {
    let outcome: StepReport["outcome"];
    try {
      outcome = { case: "value", value: this.execution.encode(this.step.codec, result) };
    } catch (error) {
      outcome = { case: "invalidResult", value: messageOf(error) };
    }
    this.#span?.end({ outcome: { case: "reply", value: undefined } });
    this.#end(outcome);
  }

  #threw(error: unknown): void {
    // An exception is the usual response to an abort, and so is not worth a log line.
    if (this.abortedAt !== undefined && !isCallboardError(error)) {
      this.#span?.end(undefined);
      return this.#afterCheckpoint(() => {
        this.endedByAbort = true;
        this.#end({ case: "error", value: errorToWire("the step was aborted") });
      });
    }
    const outcome = { case: "error", value: this.execution.errorOf(error, this.step.name) } as const;
    const trace = isCrash(error) ? stackTrace(error) : "";
    this.#span?.end({ outcome, stackTrace: trace }, error);
    this.#afterCheckpoint(() => this.#end(outcome, trace, describeError(error)));
  }

  #afterCheckpoint(end: () => void): void {
    this.endedAt = performance.now();
    const flushed = this.unsavedCheckpoint && this.execution.reporter?.flushCheckpoint(this);
    return flushed === undefined ? end() : void flushed.then(end);
  }

  #end(outcome: StepReport["outcome"], trace = "", errorClass = ""): void {
    clearTimeout(this.#timer);
    this.#writers?.fail(this.#endedError());
    this.endedAt ??= performance.now();
    this.report = { $typeName: "callboard.host.v1.StepReport", outcome, stackTrace: trace, errorClass, afterAbort: this.#afterDrain };
    this.isReported = this.onReport !== undefined;
    this.onReport?.(this.report);
    if (this.#isDetached) {
      void this.execution.reporter?.update(this);
    }
  }
}
