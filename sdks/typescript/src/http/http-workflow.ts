/** Runs the workflow execution of one HTTP request, and posts its operations to the proxy. */
import { setMaxListeners } from "node:events";

import { addressText } from "../address.js";
import type { WorkflowRequest } from "../gen/callboard/host/v1/workflow_pb.js";
import type { Logger } from "../logger.js";
import type { StreamWrite } from "../streams/writer.js";
import type { CallOutcome } from "../turn/calls.js";
import type { TurnCompletion } from "../turn/execution.js";
import type { HostedWorkflow } from "../workflow/definition.js";
import type { WorkflowEnvironment } from "../workflow/execution.js";
import { ATTEMPTS_MINOR, WorkflowExecution } from "../workflow/execution.js";
import type { TurnRequest } from "./documents.js";
import { errorText, parseCallResult, streamWriteText } from "./documents.js";
import { HttpAttempts } from "./http-attempts.js";
import type { Respond } from "./http-turn.js";
import { explainCallback, postCallback, refuse } from "./http-turn.js";
import { objectText, valueText } from "./raw-json.js";
import type { ResponseDocument } from "./workflow-documents.js";
import { requestText, responseOf } from "./workflow-documents.js";

/** One execution. It responds exactly once. */
export class HttpWorkflow implements WorkflowEnvironment {
  readonly logger: Logger;
  readonly onlyJson = true;
  readonly protocolMinor: number;
  readonly attempts: HttpAttempts;
  readonly #request: TurnRequest;
  readonly #execution: WorkflowExecution;
  readonly #respond: Respond;
  readonly #callbacks = new AbortController();
  /** The responses that have overtaken an earlier one, by sequence number. */
  readonly #early = new Map<number, () => void>();
  #sequence = 0;

  constructor(def: HostedWorkflow, request: TurnRequest, logger: Logger, respond: Respond) {
    this.logger = logger;
    this.#request = request;
    this.protocolMinor = request.protocolMinor;
    this.attempts = new HttpAttempts(request);
    // The proxy adds the real token and number to the updates of attempts.
    this.#execution = new WorkflowExecution(def, request.spec, { token: "", number: this.protocolMinor >= ATTEMPTS_MINOR ? 1 : 0 }, this);
    this.#respond = respond;
    // `fetch` leaves a listener for each request until the garbage collector runs.
    setMaxListeners(Infinity, this.#callbacks.signal);
  }

  /** Starts the execution, and returns a function that cancels it. */
  start(): () => void {
    if (this.protocolMinor >= ATTEMPTS_MINOR) {
      this.#execution.send({ name: "" }, { case: "idle", value: 0 });
    }
    this.#execution.start(false);
    return () => this.#execution.cancel();
  }

  payloadBytesMax(): number {
    return this.#request.valueBytesMax ?? Infinity;
  }

  send(request: WorkflowRequest): void {
    this.#post(request, requestText(request, this.protocolMinor < ATTEMPTS_MINOR)).catch((error: unknown) => this.#abandon(error));
  }

  write(_execution: WorkflowExecution, write: StreamWrite): Promise<CallOutcome> {
    return new Promise((resolve) => {
      postCallback(this.#request, "stream", streamWriteText(write), this.#callbacks.signal)
        .then(({ status, text }) => {
          if (status !== 200 && status !== 400 && status !== 410) {
            throw new Error(`status ${status}`);
          }
          return status === 410 ? this.#execution.cancel() : resolve(parseCallResult(text));
        })
        .catch((error: unknown) => this.#abandon(error));
    });
  }

  end(_execution: WorkflowExecution, { outcome, stackTrace }: TurnCompletion): void {
    this.#callbacks.abort();
    if (outcome.case === "cancelled") {
      return refuse(this.#respond, 503, "The execution was suspended, or lost its connection to the proxy.");
    }
    this.#respond(200, outcome.case === "reply" ? objectText({}, { reply: valueText(outcome.value) }) : errorText(outcome.value, stackTrace));
  }

  #abandon(error: unknown): void {
    if (!this.#callbacks.signal.aborted) {
      const fields = { run: addressText(this.#request.spec.actor), why: explainCallback(this.#request, error) };
      this.logger.log("error", "an execution was abandoned, because an operation got no response", fields);
      this.#execution.cancel();
    }
  }

  async #post({ index, name, request }: WorkflowRequest, firstBody: string): Promise<void> {
    for (let body = firstBody; ; body = JSON.stringify({ index })) {
      const { status, text } = await postCallback(this.#request, "workflow", body, this.#callbacks.signal);
      if (status === 410) {
        return this.#execution.cancel();
      }
      if (status !== 200 && (status !== 400 || request.case === "finish")) {
        throw new Error(`status ${status}`);
      }
      const parsed = JSON.parse(text) as ResponseDocument;
      if (status === 400) {
        return this.#execution.fail(new TypeError(`The proxy rejected the operation "${name}": ${parsed.error?.message}`));
      }
      if (!parsed.repeat) {
        const { sequence, idle_check: check } = parsed;
        return this.#receive(sequence, () => (check ? this.#execution.answerIdleCheck(check) : this.#execution.receive(responseOf(index, text, parsed))));
      }
    }
  }

  #receive(sequence: number, handle: () => void): void {
    this.#early.set(sequence, handle);
    for (let next = this.#early.get(this.#sequence); next !== undefined; next = this.#early.get(this.#sequence)) {
      this.#early.delete(this.#sequence++);
      next();
    }
  }
}
