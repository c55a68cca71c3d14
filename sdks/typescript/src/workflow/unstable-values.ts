/** Warns if a workflow function reads the clock or draws a random value outside a step. */
import type { Branches } from "./branches.js";
import { callSite } from "./call-site.js";

const CLOCK = { reason: "NATIVE_CLOCK", advice: "Use wf.now, or move the call into a step." };
const RANDOM = { reason: "NATIVE_RANDOM", advice: "Move the call into a step." };
const WARNINGS = { "Date.now": CLOCK, "new Date()": CLOCK, "Math.random": RANDOM, randomUUID: RANDOM, randomInt: RANDOM };
/** How many calls, and how many uses of `Date`, one execution checks, because each check takes a stack trace. */
const CHECKS_MAX = 100;

export type UnstableCall = keyof typeof WARNINGS;

export class UnstableValues {
  readonly #branches: Branches;
  #calls = 0;
  #dateUses = 0;

  constructor(branches: Branches) {
    this.#branches = branches;
  }

  /** Warns only of the application's own code, because loggers and tracers make these calls too. */
  check(call: UnstableCall): void {
    const site = ++this.#calls > CHECKS_MAX ? undefined : callSite();
    if (site?.isOfLibrary === false) {
      const { reason, advice } = WARNINGS[call];
      this.#branches.warn(reason, `The function calls ${call}${site.place}, which has another value in a replay. ${advice}`);
    }
  }

  /** Returns true if the code that is reading the global `Date` is the application's own. */
  isOwnDateUse(): boolean {
    return ++this.#dateUses <= CHECKS_MAX && !callSite().isOfLibrary;
  }
}
