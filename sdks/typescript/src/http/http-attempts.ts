/** Posts the checkpoints of attempts to the proxy, and the state of bodies that outlast their stop. */
import type { StreamWrite } from "../streams/writer.js";
import type { CallOutcome } from "../turn/calls.js";
import type { Attempt, AttemptReporter } from "../workflow/attempt.js";
import type { WorkflowExecution } from "../workflow/execution.js";
import type { TurnRequest } from "./documents.js";
import { postCallback } from "./http-turn.js";
import { objectText, valueText } from "./raw-json.js";
import { reportText } from "./workflow-documents.js";

const UPDATE_MS = 1_000;
const REQUEST_MAX_MS = 2_000;
/** The proxy counts an attempt as lost after ten seconds without a request. */
const FAILURES_MAX = 10;

interface Entry {
  saving?: Promise<void> | undefined;
  timer?: NodeJS.Timeout;
  failures: number;
}

export class HttpAttempts implements AttemptReporter {
  /** The proxy hides the end of a turn while attempts run, so the end that the endpoint sees is final. */
  readonly outlivesTurn = false;
  readonly #request: TurnRequest;
  readonly #attempts = new Map<Attempt, Entry>();

  constructor(request: TurnRequest) {
    this.#request = request;
  }

  add(attempt: Attempt): void {
    this.#attempts.set(attempt, { failures: 0 });
  }

  remove(attempt: Attempt): void {
    clearInterval(this.#attempts.get(attempt)?.timer);
    this.#attempts.delete(attempt);
  }

  async update(attempt: Attempt): Promise<void> {
    const entry = this.#attempts.get(attempt);
    if (entry === undefined) {
      return;
    }
    const { report } = attempt;
    entry.timer ??= setInterval(() => void this.update(attempt), UPDATE_MS);
    const status = await this.#postAttempt(attempt, { report: report && reportText(report) });
    entry.failures = status === 200 ? 0 : entry.failures + 1;
    if (status === 410 || (status === 200 && report !== undefined) || entry.failures >= FAILURES_MAX) {
      this.remove(attempt);
    }
  }

  heartbeat(attempt: Attempt): void {
    void this.flushCheckpoint(attempt);
  }

  async flushCheckpoint(attempt: Attempt): Promise<void> {
    const entry = this.#attempts.get(attempt);
    if (entry !== undefined) {
      await (entry.saving ??= this.#save(attempt).finally(() => (entry.saving = undefined)));
    }
  }

  write(attempt: Attempt, write: StreamWrite): Promise<CallOutcome> {
    return attempt.execution.write(write);
  }

  missed(_execution: WorkflowExecution, name: string): void {
    void this.#post("missed", objectText({ name }));
  }

  async #save(attempt: Attempt): Promise<void> {
    for (let checkpoint; (checkpoint = attempt.unsavedCheckpoint) !== undefined; attempt.confirmCheckpoint(checkpoint)) {
      if ((await this.#postAttempt(attempt, { checkpoint: valueText(checkpoint) })) !== 200) {
        return;
      }
    }
  }

  #postAttempt({ step, attempt }: Attempt, fields: Record<string, string | undefined>): Promise<number | undefined> {
    return this.#post("attempt", objectText({ name: step.name, number: attempt }, fields));
  }

  /** Returns the status, or undefined if there was no response. */
  #post(route: string, body: string): Promise<number | undefined> {
    return postCallback(this.#request, route, body, AbortSignal.timeout(REQUEST_MAX_MS)).then(({ status }) => status, () => undefined);
  }
}
