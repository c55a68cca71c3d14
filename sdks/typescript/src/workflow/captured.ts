/**
 * Watches the variables of a workflow function that the body of a step captures. That is slow, so a busy host watches only a
 * sample of its steps, unless the node replays after every operation.
 */
import { createHash } from "node:crypto";
import { types } from "node:util";

import type { Code, Variables } from "./closures.js";
import { readClosure } from "./closures.js";
import type { WorkflowExecution } from "./execution.js";
import type { Step } from "./step.js";
import { watchThis } from "./this-fields.js";

const IDENTIFIER = /(?<![\w$]|[^.]\.)[A-Za-z_$][\w$]*/g;
const ASSIGNMENT = String.raw`\s*(\+\+|--|([-+*/%&|?]*)=(?![=>]))`;
const MEMBER = String.raw`(\??\.#?[\w$]+|\[[^\]]*\])`;
const CHANGING_METHOD = String.raw`\.(push|pop|shift|unshift|splice|sort|reverse|set|add|delete|clear)\(`;
/** The inspector does not show `this`. Services have methods such as `delete` too, so only these changes count. */
const CHANGES_THIS = new RegExp(String.raw`\bthis${MEMBER}+(${ASSIGNMENT}|\.push\()`);
const IS_ARROW = /^(async\s*)?(\([^)]*\)|[\w$]+)\s*=>/;

/** How many uses of each step's code are watched regardless of the time, and for how many different ones. */
const FREE_USES = 200;
const SOURCES_MAX = 10_000;
/** The share of the time that further uses may take, and how much of it can be saved up. */
const TIME_SHARE = 0.01;
const SAVED_MS_MAX = 500;
/** How many values inside one variable are compared. */
const VALUES_MAX = 1_000;

/** Limits the time that the checks take from the host's other work. */
class Budget {
  readonly #uses = new Map<string, number>();
  #savedMs = SAVED_MS_MAX;
  #updatedAt = performance.now();

  allows(source: string): boolean {
    const uses = this.#uses.get(source) ?? 0;
    if (uses < FREE_USES && this.#uses.size < SOURCES_MAX) {
      this.#uses.set(source, uses + 1);
      return true;
    }
    const now = performance.now();
    this.#savedMs = Math.min(SAVED_MS_MAX, this.#savedMs + Math.max(0, now - this.#updatedAt) * TIME_SHARE);
    this.#updatedAt = now;
    return this.#savedMs > 0;
  }

  spend<T>(work: () => T): T {
    const start = performance.now();
    const result = work();
    this.#savedMs = Math.max(-SAVED_MS_MAX, this.#savedMs - (performance.now() - start));
    return result;
  }
}

const budget = new Budget();

/** Returns a step that reports what `code` captures, and warns if those variables change. */
export function watchCaptured(execution: WorkflowExecution, step: Step, code: Code): Step {
  const { def, branches, alwaysReplays } = execution;
  const source = String(code);
  if (!alwaysReplays && !budget.allows(source)) {
    return step;
  }
  const captured = budget.spend(() => new Captured(code, source, def.run));
  const findStaleField = IS_ARROW.test(source) ? budget.spend(() => watchThis(branches, source)) : undefined;
  const warn = (problem: string): void => branches.warn("ARGUMENTS_CHANGED", `The step "${step.name}" ${problem}.`);
  const body: Step["body"] = async (context) => {
    const stale = budget.spend(() => captured.findStale());
    if (stale !== undefined) {
      warn(`reads the variable "${stale}", which the function has changed since it requested the step; pass the value in "args"`);
    }
    const field = findStaleField?.();
    if (field !== undefined) {
      warn(`reads "${field}", which may have changed since the function requested the step; pass the value in "args"`);
    }
    const { wakeups } = execution;
    let result: unknown;
    try {
      result = await step.body(context);
    } finally {
      const assigned = budget.spend(() => captured.findAssigned());
      if (assigned !== undefined) {
        warn(`assigns the variable "${assigned}", which a replay does not repeat; return the value from the step`);
      }
    }
    // After another outcome, the function may have changed the object on purpose.
    const changed = execution.wakeups === wakeups && stale === undefined ? budget.spend(() => captured.findModified()[0]) : undefined;
    if (changed !== undefined) {
      warn(`captures "${changed}", which has changed while the step ran; return what the step changes, and pass what the function changes in "args"`);
    }
    return result;
  };
  return { ...step, settings: { ...step.settings, captured: captured.describe(step.name) }, body };
}

/** Returns an `undo` that warns if the function has reassigned one of its variables since it requested the operation. */
export function watchUndo<Undo extends Code>({ def, branches, alwaysReplays }: WorkflowExecution, name: string, undo: Undo | undefined): Undo | undefined {
  if (undo === undefined || (!alwaysReplays && !budget.allows(String(undo)))) {
    return undo;
  }
  const requested = budget.spend(() => ownVariables(undo, String(undo), def.run));
  const watched = (...args: unknown[]): unknown => {
    // The function may assign a variable later, or replace a placeholder.
    const current = budget.spend(() => readClosure(undo, (variable) => requested.get(variable) != null));
    const [stale] = [...current].find(([variable, value]) => !Object.is(value, requested.get(variable))) ?? [];
    if (stale !== undefined) {
      const advice = "copy the value into a constant, or return it from the operation";
      branches.warn("ARGUMENTS_CHANGED", `The undo of "${name}" reads the variable "${stale}", which has changed since the function requested that operation; ${advice}.`);
    }
    return undo(...args);
  };
  return requested.size === 0 ? undo : (watched as Undo);
}

/** The variables that one step has captured when the function requested it. */
class Captured {
  /** The body, and the local functions that it calls. */
  readonly #code: Code[];
  readonly #source: string;
  readonly #requested: Variables;
  readonly #contents: Map<string, string>;

  constructor(body: Code, source: string, workflow: Code) {
    const own = ownVariables(body, source, workflow);
    // A function that is declared inside the workflow, or beside the body, shares its variables.
    const isLocal = (name: string, code: Code): boolean => String(workflow).includes(String(code)) || readClosure(code, (it) => it === name).get(name) === code;
    const helpers = [...own].flatMap(([name, value]) => (typeof value === "function" && isLocal(name, value as Code) ? [value as Code] : []));
    this.#code = [body, ...helpers];
    this.#source = [source, ...helpers.map(String)].join("\n");
    this.#requested = new Map([...helpers.flatMap((it) => [...ownVariables(it, String(it), workflow)]), ...own]);
    this.#contents = new Map([...this.#requested.keys()].map((name) => [name, this.#contentOf(name)]));
  }

  /** Returns the value for `StepOperation.captured`. A deploy that adds a variable or a field changes only its shape. */
  describe(step: string): string {
    // A deploy can shift numbered steps, so that a name gets another function.
    const functions = /\d/.test(step) ? [this.#code[0], ...this.#requested.values()].filter((it) => typeof it === "function") : [];
    const contents = [...this.#contents.values(), ...functions.map(({ name }) => name)];
    const shape = [...this.#requested].map(([name, value]) => [name, isPlainObject(value) || isRecord(value) ? Object.keys(value) : []]);
    return contents.some((it) => it !== "") ? `${digest(shape)}:${digest(contents)}` : "";
  }

  /** Returns a variable that the body only reads, and that has changed since the request. */
  findStale(): string | undefined {
    const isRead = (name: string): boolean => !this.#assigns(name) && !this.#modifies(name) && this.#requested.get(name) !== undefined;
    return [...this.#findReplaced(), ...this.findModified()].find(isRead);
  }

  /** Returns a variable that has changed, and that the body's own code assigns. */
  findAssigned(): string | undefined {
    if (IS_ARROW.test(this.#source) && CHANGES_THIS.test(this.#source)) {
      return "this";
    }
    const isCandidate = [...this.#requested.keys()].some((name) => this.#assigns(name));
    const replaced = isCandidate ? this.#findReplaced().find((name) => this.#assigns(name)) : undefined;
    return replaced ?? this.findModified().find((name) => this.#modifies(name)) ?? [...this.#requested.keys()].find((name) => this.#advances(name));
  }

  /** Returns the variables whose objects have other contents than at the request. */
  findModified(): string[] {
    return [...this.#contents].filter(([name, content]) => this.#contentOf(name) !== content).map(([name]) => name);
  }

  #findReplaced(): string[] {
    const current = this.#requested.size === 0 ? [] : this.#code.toReversed().flatMap((code) => [...readClosure(code, (name) => this.#requested.has(name))]);
    return [...new Map(current)].filter(([name, value]) => !Object.is(value, this.#requested.get(name))).map(([name]) => name);
  }

  /** Describes only the fields that the body names, unless it uses the whole object. */
  #contentOf(name: string): string {
    const value = this.#requested.get(name);
    const fields = [...this.#source.matchAll(new RegExp(String.raw`${patternOf(name)}(?:\??\.([\w$]+))?`, "g"))].map((match) => match[1]);
    // A method can use any field.
    const isField = (field?: string): boolean => field !== undefined && (isPlainObject(value) || (isRecord(value) && Object.hasOwn(value, field)));
    const isPartial = fields.length > 0 && fields.every(isField);
    return contentOf(isPartial ? fields.map((field) => Object.getOwnPropertyDescriptor(value, String(field))?.value) : value);
  }

  #assigns(name: string): boolean {
    return new RegExp(String.raw`${patternOf(name)}${ASSIGNMENT}|(\+\+|--)${patternOf(name)}`).test(this.#source);
  }

  /** The position of an iterator is invisible. */
  #advances(name: string): boolean {
    const value = Object(this.#requested.get(name));
    return (Symbol.iterator in value || Symbol.asyncIterator in value) && new RegExp(String.raw`${patternOf(name)}\.next\(`).test(this.#source);
  }

  #modifies(name: string): boolean {
    const variable = patternOf(name);
    const changes = [`${variable}${MEMBER}+${ASSIGNMENT}`, `${variable}${MEMBER}*${CHANGING_METHOD}`, String.raw`(delete |Object\.assign\()${variable}`];
    return new RegExp(changes.join("|")).test(this.#source);
  }
}

/** Ignores the variables outside the workflow's function, such as the counters of a test. */
function ownVariables(code: Code, source: string, workflow: Code): Variables {
  const used = new Set(source.match(IDENTIFIER));
  const visible = readClosure(code, (name) => used.has(name));
  const outer = visible.size === 0 ? visible : readClosure(workflow, (name) => visible.has(name));
  return new Map([...visible].filter(([name]) => !outer.has(name)));
}

function patternOf(name: string): string {
  return String.raw`(?<![\w$]|[^.]\.)${name.replaceAll("$", "\\$")}(?![\w$])`;
}

function isPlainObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && [Object.prototype, null].includes(Object.getPrototypeOf(value));
}

/** Returns true for an instance whose fields are all public data. The client of a database has other fields. */
function isRecord(value: unknown): value is object {
  const isData = (it: unknown): boolean =>
    Object(it) !== it || isPlainObject(it) || types.isDate(it) || [Array, Map, Set].some((type) => it instanceof type);
  if (Object.prototype.toString.call(value) !== "[object Object]" || types.isProxy(value)) {
    return false;
  }
  return Object.entries(Object.getOwnPropertyDescriptors(value)).every(([key, field]) => !key.startsWith("_") && isData(field.value));
}

/** Describes plain data. It leaves out functions and services. */
function contentOf(root: unknown): string {
  const parts: string[] = [];
  const values = [root];
  for (let i = 0; i < values.length; i++) {
    const value = values[i];
    if (types.isDate(value) || ["string", "number", "bigint", "boolean"].includes(typeof value)) {
      parts.push(`${i}=${String(value?.valueOf())}`);
    }
    for (const part of partsOf(value)) {
      if (values.length >= VALUES_MAX) {
        break;
      }
      values.push(part);
    }
  }
  return parts.join();
}

function* partsOf(value: unknown): Iterable<unknown> {
  if (Array.isArray(value) || value instanceof Set || value instanceof Map) {
    yield Array.isArray(value) ? value.length : value.size;
    yield* value;
  } else if (value instanceof URL || value instanceof URLSearchParams) {
    yield String(value);
  } else if (value instanceof Headers) {
    yield* value;
  } else if (isPlainObject(value) || isRecord(value)) {
    for (const key of Object.keys(value)) {
      yield Object.getOwnPropertyDescriptor(value, key)?.value;
    }
  }
}

function digest(parts: unknown[]): string {
  return createHash("sha256").update(JSON.stringify(parts)).digest("hex");
}
