/** The attempts whose end no node has confirmed yet. They outlive their turn and their session. */
import { addressToId } from "../address.js";
import { errorFromWire } from "../errors.js";
import type { StreamWrite } from "../streams/writer.js";
import type { CallOutcome } from "../turn/calls.js";
import { Backoff, pause } from "../wire/backoff.js";
import type { Attempt, AttemptReporter } from "../workflow/attempt.js";
import { NO_REPORT } from "../workflow/attempt.js";
import type { WorkflowExecution } from "../workflow/execution.js";
import type { Push } from "./step-updates.js";
import { StepUpdates } from "./step-updates.js";
import { writePayload } from "./stream-writes.js";

export const UPDATE_MS = 1_000;
/** All attempts share one timer, which is also their clock, because most end before their first update. */
const TICK_MS = 250;
/** How long a failed attempt, or the end of a drain, waits for the node to confirm the last checkpoint. */
const CHECKPOINT_MAX_MS = 2_000;
/** An attempt is given up after this time without contact with its run. */
const UNREACHABLE_MAX_MS = 3_600_000;
/** How long a draining host waits for a body that ignores its abort. */
const ABORTED_MAX_MS = 30_000;
/** How long a draining host waits to report a step that it has not started. */
const UNSTARTED_MAX_MS = 2_000;

/** A step whose body will never start. It keeps its only attempt if its run learns of that. */
interface Unstarted {
  readonly update: object;
  readonly since: number;
  sentAt: number;
}

export class AttemptRegistry implements AttemptReporter {
  readonly outlivesTurn = true;
  readonly updates = new StepUpdates();
  readonly #attempts = new Map<Attempt, { sentAt: number; reachedAt: number; hasCheckpoint: boolean }>();
  readonly #unstarted = new Set<Unstarted>();
  /** The attempts that still ran when the host stopped, each with the function that reports its end. */
  readonly #abandoned = new WeakMap<Attempt, (attempt: Attempt) => void>();
  #timer: NodeJS.Timeout | undefined;
  #now = 0;

  get isEmpty(): boolean {
    return this.#attempts.size + this.#unstarted.size === 0;
  }

  /** True if a draining host must keep its sessions. */
  get delaysDrain(): boolean {
    if ([...this.#unstarted].some(({ since }) => this.#now - since < UNSTARTED_MAX_MS)) {
      return true;
    }
    return [...this.#attempts.keys()].some(({ report, abortedAt = Infinity }) => report !== undefined || abortedAt > performance.now() - ABORTED_MAX_MS);
  }

  /** Adds a session that has registered, and reports all attempts. */
  attach(session: Push): void {
    this.updates.attach(session);
    this.#attempts.forEach((_, attempt) => void this.update(attempt));
    this.#unstarted.forEach((step) => void this.#reportUnstarted(step));
  }

  /** Aborts the bodies that outlast a drain, and waits a short time for the confirmation of their last checkpoints. */
  async abortAndFlush(): Promise<void> {
    const running = [...this.#attempts.keys()].filter(({ report }) => report === undefined);
    for (const attempt of running) {
      // In the turn, an error from the abort would count as a failed attempt.
      attempt.detach();
      attempt.abortAfterDrain();
    }
    await Promise.all(running.map((attempt) => this.flushCheckpoint(attempt)));
  }

  /** Aborts all attempts, because the host has stopped. Calls `onLateEnd` for each later end that matters to its run. */
  close(onLateEnd: (attempt: Attempt) => void): void {
    const attempts = [...this.#attempts.keys()];
    this.#attempts.clear();
    this.#unstarted.clear();
    for (const attempt of attempts) {
      this.#abandoned.set(attempt, onLateEnd);
      attempt.abortAfterDrain();
      // The body may have ended during `abortAndFlush`.
      if (attempt.abortedAt !== undefined) {
        void this.update(attempt);
      }
    }
  }

  add(attempt: Attempt): void {
    this.#attempts.set(attempt, { sentAt: this.#now, reachedAt: this.#now, hasCheckpoint: false });
    this.#startTimer();
  }

  remove(attempt: Attempt): void {
    this.#attempts.delete(attempt);
  }

  async update(attempt: Attempt): Promise<void> {
    const entry = this.#attempts.get(attempt);
    if (entry === undefined) {
      if (attempt.report !== undefined && (attempt.step.undo !== undefined || !attempt.endedByAbort)) {
        this.#abandoned.get(attempt)?.(attempt);
        this.#abandoned.delete(attempt);
      }
      return;
    }
    const { execution, step, report, endedAt, unsavedCheckpoint: checkpoint } = attempt;
    entry.sentAt = this.#now;
    const { error, stop, done } = await this.updates.send({
      ...identityOf(execution, step.name),
      attempt: attempt.attempt,
      retry: step.settings.retry,
      checkpoint,
      report: attempt.endedByAbort ? NO_REPORT : report,
      reportAgeMs: endedAt === undefined ? undefined : BigInt(Math.round(performance.now() - endedAt)),
      warnings: (report && execution.branches.attemptWarnings) ?? [],
    });
    if (error === undefined) {
      entry.reachedAt = this.#now;
      attempt.confirmCheckpoint(checkpoint);
    }
    if (done || this.#now - entry.reachedAt > UNREACHABLE_MAX_MS) {
      this.remove(attempt);
      attempt.abort();
    } else if (stop) {
      attempt.abort();
    }
  }

  heartbeat(attempt: Attempt): void {
    const entry = this.#attempts.get(attempt);
    if (entry?.hasCheckpoint === false) {
      entry.hasCheckpoint = true;
      void attempt.execution.announced().then(() => this.update(attempt));
    }
  }

  async flushCheckpoint(attempt: Attempt): Promise<void> {
    const deadline = performance.now() + CHECKPOINT_MAX_MS;
    await attempt.execution.announced();
    while (attempt.unsavedCheckpoint !== undefined && performance.now() < deadline) {
      const tick = pause(TICK_MS, undefined);
      await Promise.race([this.update(attempt).then(() => attempt.unsavedCheckpoint && tick), tick]);
    }
  }

  async write(attempt: Attempt, write: StreamWrite): Promise<CallOutcome> {
    const inTurn = await attempt.execution.write(write);
    // The cause of an error may be the end of the turn. Any other error occurs again below.
    if (inTurn.case === "reply") {
      return inTurn;
    }
    const call = { target: addressToId(write.target), action: "write", payload: writePayload(write) };
    for (const backoff = new Backoff(TICK_MS, UPDATE_MS); ; ) {
      const { error, reply } = await this.updates.send({ run: addressToId(attempt.execution.spec.actor), write: call });
      if (error === undefined) {
        return { case: "reply", value: reply };
      }
      const isOver = attempt.abortedAt !== undefined || attempt.report !== undefined;
      if (isOver || errorFromWire(error).retry === "never" || error.reason === "STREAM_INTERRUPTED") {
        return { case: "error", value: error };
      }
      await pause(error.retryAfterMs + backoff.next(), undefined);
    }
  }

  missed(execution: WorkflowExecution, name: string): void {
    void this.updates.send({ ...identityOf(execution, name), missed: true });
  }

  unstarted(execution: WorkflowExecution, name: string, nonce: string): void {
    const step = { update: { ...identityOf(execution, name), unstarted: nonce }, since: this.#now, sentAt: this.#now };
    this.#unstarted.add(step);
    this.#startTimer();
    void this.#reportUnstarted(step);
  }

  async #reportUnstarted(step: Unstarted): Promise<void> {
    step.sentAt = this.#now;
    const { done } = await this.updates.send(step.update);
    if (done || this.#now - step.since > UNREACHABLE_MAX_MS) {
      this.#unstarted.delete(step);
    }
  }

  #startTimer(): void {
    this.#timer ??= setInterval(() => this.#tick(), TICK_MS).unref();
  }

  #tick(): void {
    this.#now += TICK_MS;
    this.#attempts.forEach(({ sentAt }, attempt) => this.#now - sentAt >= UPDATE_MS && void this.update(attempt));
    this.#unstarted.forEach((step) => this.#now - step.sentAt >= UPDATE_MS && void this.#reportUnstarted(step));
    if (this.isEmpty) {
      clearInterval(this.#timer);
      this.#timer = undefined;
    }
  }
}

function identityOf({ spec, token, number }: WorkflowExecution, name: string): object {
  return { run: addressToId(spec.actor), token, execution: number, name };
}
