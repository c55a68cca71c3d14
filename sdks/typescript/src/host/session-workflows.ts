/** The workflow executions of one session. They have no state, and so need no queue. */
import type { NodeFrame, Welcome } from "../gen/callboard/host/v1/host_pb.js";
import type { WorkflowExecution as ExecutionFrame, WorkflowRequest } from "../gen/callboard/host/v1/workflow_pb.js";
import type { Logger } from "../logger.js";
import type { StreamWrite } from "../streams/writer.js";
import type { CallOutcome } from "../turn/calls.js";
import type { TurnCompletion, TurnSpec } from "../turn/execution.js";
import type { HostedWorkflow } from "../workflow/definition.js";
import type { WorkflowEnvironment } from "../workflow/execution.js";
import { ATTEMPTS_MINOR, WorkflowExecution } from "../workflow/execution.js";
import type { AttemptRegistry } from "./attempt-registry.js";
import * as frames from "./frames.js";
import type { Push } from "./step-updates.js";
import type { StreamWrites } from "./stream-writes.js";
import { workflowRequest } from "./workflow-frame.js";

export class SessionWorkflows implements WorkflowEnvironment {
  readonly executions = new Map<bigint, WorkflowExecution>();
  readonly logger: Logger;
  readonly attempts: AttemptRegistry;
  welcome: Welcome | undefined;
  readonly #push: Push;
  readonly #writes: StreamWrites;
  readonly #onEnd: () => void;

  constructor(host: { logger: Logger; attempts: AttemptRegistry }, push: Push, writes: StreamWrites, onEnd: () => void) {
    this.logger = host.logger;
    this.attempts = host.attempts;
    this.#push = push;
    this.#writes = writes;
    this.#onEnd = onEnd;
  }

  get protocolMinor(): number {
    return this.welcome?.protocolMinor ?? 0;
  }

  /** Lets the host's attempts use this session. */
  attach(): void {
    if (this.protocolMinor >= ATTEMPTS_MINOR) {
      this.attempts.attach(this.#push);
    }
  }

  /** Ends the executions. Their attempts continue on other sessions. */
  close(): void {
    this.attempts.updates.detach(this.#push);
    this.executions.forEach((execution) => execution.cancel());
  }

  start(def: HostedWorkflow, spec: TurnSpec, frame: ExecutionFrame): void {
    const execution = new WorkflowExecution(def, spec, frame, this);
    this.executions.set(spec.turnId, execution);
    execution.start(frame.eager);
  }

  receive(frame: NodeFrame["frame"]): void {
    switch (frame.case) {
      case "workflowResponse":
        return this.executions.get(frame.value.turnId)?.receive(frame.value);
      case "idleCheck":
        return this.executions.get(frame.value.turnId)?.answerIdleCheck(frame.value);
      case "cancel":
        return this.executions.get(frame.value.turnId)?.cancel();
      case "stepUpdateResult":
        return this.attempts.updates.answer(frame.value);
    }
  }

  payloadBytesMax(): number {
    return this.welcome?.limits?.payloadBytesMax || Infinity;
  }

  send(value: WorkflowRequest): void {
    this.#push(workflowRequest(value));
  }

  write({ spec }: WorkflowExecution, write: StreamWrite): Promise<CallOutcome> {
    return this.#writes.send(spec.turnId, write);
  }

  end({ spec }: WorkflowExecution, end: TurnCompletion): void {
    this.#writes.forget(spec.turnId);
    this.#push(frames.result(spec.turnId, end));
    this.executions.delete(spec.turnId);
    this.#onEnd();
  }
}
