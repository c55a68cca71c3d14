/** Reports the operations of a losing branch of `wf.race` that the node does not stop, because they are outside its scope. */
import type { Branches } from "./branches.js";

export class RaceBranch {
  readonly #branches: Branches;
  readonly #scope: string;
  readonly #parent: RaceBranch | undefined;
  readonly #pendingOuter = new Set<string>();
  #hasLost = false;

  constructor(branches: Branches, scope: string, parent: RaceBranch | undefined) {
    this.#branches = branches;
    this.#scope = scope;
    this.#parent = parent;
  }

  /** Adds an operation that the branch's code has requested. */
  add(name: string, outcome: Promise<unknown>): void {
    this.#parent?.add(name, outcome);
    if (name === "" || name.startsWith(`${this.#scope}/`)) {
      return;
    }
    if (this.#hasLost) {
      return this.#warn(name);
    }
    const remove = (): boolean => this.#pendingOuter.delete(name);
    this.#pendingOuter.add(name);
    outcome.then(remove, remove);
  }

  /** Records that another branch has won, so that nothing will read this branch's outcome. */
  lose(outcome: Promise<unknown>): void {
    if (!this.#hasLost) {
      this.#hasLost = true;
      this.#pendingOuter.forEach((name) => this.#warn(name));
      outcome.catch((error) => error?.cause?.reason === "OPERATION_STOPPED" || this.#branches.unread.warn(error));
    }
  }

  #warn(name: string): void {
    this.#branches.warn("OUTER_HANDLE", `The operation "${name}" continues although its branch "${this.#scope}" has lost a race. Use the handle that the branch receives.`);
  }
}
