/** Warns if a workflow function reads the clock or draws a random value outside a step. */
import type { Branches } from "./branches.js";
import type { CallSite, Frame } from "./call-site.js";
import { callSite } from "./call-site.js";
import { checkSource } from "./source-checks.js";

const CLOCK = { reason: "NATIVE_CLOCK", advice: "Use wf.now, or move the call into a step." };
const RANDOM = { reason: "NATIVE_RANDOM", advice: "Move the call into a step." };
const WARNINGS = {
  "Date.now": CLOCK,
  "new Date()": CLOCK,
  "Temporal.Now": CLOCK,
  "Intl.DateTimeFormat": CLOCK,
  "Math.random": RANDOM,
  randomUUID: RANDOM,
  randomInt: RANDOM,
  randomBytes: RANDOM,
  getRandomValues: RANDOM,
};
/** How many calls, and how many uses of `Date`, one execution checks, because each check takes a stack trace. */
const CHECKS_MAX = 100;
const STATEMENT_LINES_MAX = 10;
/** The packages that make these calls only for their result. */
const VALUE_LIBRARIES = new Set<string | undefined>(["dayjs", "date-fns", "uuid", "ulid"]);
/** These packages also read the clock to parse a fixed time, so only the calls that need the present count. */
const CLOCK_CALLS = new Map<string | undefined, RegExp>([
  ["luxon", /\.(now|local|utc)\(\)|\.(diffNow|toRelative\w*)\(/],
  ["moment", /\bmoment(\.utc)?\(\)|\.(fromNow|toNow)\(/],
]);
const DATE = /\bDate\b(\(\))?/g;

export type UnstableCall = keyof typeof WARNINGS;

export class UnstableValues {
  readonly #branches: Branches;
  #calls = 0;
  #dateUses = 0;

  constructor(branches: Branches) {
    this.#branches = branches;
  }

  /** Ignores most libraries, because loggers and tracers make these calls too. */
  check(call: UnstableCall): void {
    const site = ++this.#calls > CHECKS_MAX ? undefined : callSite();
    if (site !== undefined && (!site.isOfLibrary || VALUE_LIBRARIES.has(site.library) || needsPresent(site))) {
      this.#warn(call, site.place);
    }
  }

  /** Warns if the code that is reading the global variable `Date` is `new Date()`. Returns the value for that code. */
  checkDateUse(date: DateConstructor): DateConstructor {
    const site = ++this.#dateUses > CHECKS_MAX ? undefined : callSite();
    if (site?.isOfLibrary === false && site.frame !== undefined && readsClock(site.frame)) {
      this.#warn("new Date()", site.place);
    }
    // The source of Day.js is minified, but it never compares a type with `Date`.
    if (site?.library !== "dayjs") {
      return date;
    }
    return new Proxy(date, {
      construct: (target, args) => {
        if (args.length === 0) {
          this.#warn("new Date()", site.place);
        }
        return Reflect.construct(target, args);
      },
    });
  }

  #warn(call: UnstableCall, place: string): void {
    const { reason, advice } = WARNINGS[call];
    this.#branches.warn(reason, `The function calls ${call}${place}, which has another value in a replay. ${advice}`);
  }
}

function needsPresent({ library, frame }: CallSite): boolean {
  const call = CLOCK_CALLS.get(library);
  return call !== undefined && frame !== undefined && checkSource(frame, library, ([own = ""]) => call.test(own));
}

function readsClock(frame: Frame): boolean {
  return checkSource(frame, "Date", ([own = "", ...next]) => {
    const at = Number(frame.column) - 1;
    // The runtime attributes a read to the start of its statement, or to the last call of an arrow function's expression.
    const nearest = own[at - 1] === "." ? own.slice(0, at).match(DATE)?.at(-1) : [own.slice(at), ...next.slice(0, STATEMENT_LINES_MAX - 1)].join().match(DATE)?.[0];
    return nearest === "Date()";
  });
}
