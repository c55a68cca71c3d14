/** Reports the waits of a losing branch of `wf.race` that the node does not stop: outer operations, and hand-built queues. */
import type { Branches } from "./branches.js";
import type { OperationPromise } from "./operation-promise.js";
import { QueueWaits } from "./queue-waits.js";
import { failureOf } from "./unread-exceptions.js";

export class RaceBranch {
  readonly #branches: Branches;
  readonly #scope: string;
  readonly #parent: RaceBranch | undefined;
  readonly #pendingOuter = new Set<string>();
  readonly #shielded = new Set<unknown>();
  #hasLost = false;
  #hasOperation = false;
  #hasTakenItem = false;

  constructor(branches: Branches, scope: string, parent: RaceBranch | undefined) {
    this.#branches = branches;
    this.#scope = scope;
    this.#parent = parent;
  }

  /** Starts the branch's code. */
  start<Handle>(run: (wf: Handle) => unknown, wf: Handle): unknown {
    const waits = new QueueWaits();
    const result = waits.record(() => run(wf));
    // The value of the branch's own async function may be a mere label.
    for (const promise of this.#hasOperation ? [] : waits.promises().slice(run.constructor.name === "AsyncFunction" ? 1 : 0)) {
      promise.then((value) => {
        // A wait for a condition ends without an item.
        this.#hasTakenItem ||= value !== undefined && typeof value !== "boolean";
        this.#warnOfItem();
      }, () => {});
    }
    return result;
  }

  /** Adds an operation that the branch's code has requested. */
  add(name: string, outcome: OperationPromise<unknown>, isShielded: boolean): void {
    this.#hasOperation = true;
    this.#parent?.add(name, outcome, isShielded);
    if (isShielded) {
      this.#shielded.add(name);
    }
    if (isShielded || name === "" || name.startsWith(`${this.#scope}/`)) {
      return;
    }
    if (this.#hasLost) {
      return this.#warn(name);
    }
    this.#pendingOuter.add(name);
    outcome.onSettled(() => this.#pendingOuter.delete(name));
  }

  /** Records that another branch has won, so that nothing will read this branch's outcome. */
  lose(outcome: Promise<unknown>): void {
    if (!this.#hasLost) {
      this.#hasLost = true;
      this.#warnOfItem();
      this.#pendingOuter.forEach((name) => this.#warn(name));
      outcome.catch((error) => {
        if (this.#shielded.has(failureOf(error)?.operation)) {
          this.#branches.unread.addFailedCleanup(error);
        } else if (error?.cause?.reason !== "OPERATION_STOPPED") {
          this.#branches.unread.warn(error);
        }
      });
    }
  }

  #warnOfItem(): void {
    if (this.#hasLost && this.#hasTakenItem) {
      const advice = "Wait in the branch until an item is available and take it after the race, or wait with the handle that the branch receives.";
      this.#branches.warn("OVERLAPPING_WAITS", `The branch "${this.#scope}" has lost a race, but has received a value, such as an item of a queue. ${advice}`);
    }
  }

  #warn(name: string): void {
    this.#branches.warn("OUTER_HANDLE", `The operation "${name}" continues although its branch "${this.#scope}" has lost a race. Use the handle that the branch receives.`);
  }
}
