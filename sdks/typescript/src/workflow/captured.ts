/**
 * Watches the variables of a workflow function that the body of a step captures. Only the inspector can read them, and it
 * is slow, so a busy host watches only a sample of its steps, unless the node replays after every operation.
 */
import { createHash } from "node:crypto";
import type { Runtime, Session } from "node:inspector";

import type { WorkflowExecution } from "./execution.js";
import type { Step } from "./step.js";
import { fingerprint } from "./values.js";

type Code = (...args: any[]) => unknown;
type Variables = Map<string, unknown>;

/** The scopes that belong to a call of a function. A module's variables are shared by all runs. */
const LOCAL_SCOPE = /^(Closure|Block|Catch)/;
const IDENTIFIER = /(?<![\w$]|[^.]\.)[A-Za-z_$][\w$]*/g;
const GROUP = "callboard";
/** The share of the time that the inspector may use, and how much of it can be saved up. */
const TIME_SHARE = 0.01;
const SAVED_MS_MAX = 500;
const ASSIGNMENT = String.raw`\s*(\+\+|--|([-+*/%&|?]*)=(?![=>]))`;
const MEMBER = String.raw`(\??\.[\w$]+|\[[^\]]*\])`;
const CHANGING_METHOD = String.raw`\.(push|pop|shift|unshift|splice|sort|reverse|set|add|delete|clear)\(`;

/** Limits the time that the inspector takes from the host's other work. */
class TimeBudget {
  #savedMs = SAVED_MS_MAX;
  #updatedAt = performance.now();

  get isLeft(): boolean {
    const now = performance.now();
    this.#savedMs = Math.min(SAVED_MS_MAX, this.#savedMs + Math.max(0, now - this.#updatedAt) * TIME_SHARE);
    this.#updatedAt = now;
    return this.#savedMs > 0;
  }

  spendSince(start: number): void {
    this.#savedMs -= performance.now() - start;
  }
}

/** Reads closures through an inspector session of this thread, which opens no port and answers synchronously. */
class ClosureReader {
  readonly #session: Session;
  /** Passes values between this code and the session. */
  readonly #slot: { value?: unknown } = {};
  readonly #slotId: string | undefined;

  constructor(session: Session) {
    this.#session = session;
    session.connect();
    Reflect.set(globalThis, Symbol.for(GROUP), this.#slot);
    this.#slotId = this.#post<Runtime.EvaluateReturnType>("Runtime.evaluate", { expression: `globalThis[Symbol.for("${GROUP}")]` }).result.objectId;
    Reflect.deleteProperty(globalThis, Symbol.for(GROUP));
  }

  /** Returns the local variables that the code can see, and whose names `isWanted` accepts. */
  read(code: Code, isWanted: (name: string) => boolean): Variables {
    try {
      this.#slot.value = code;
      const scopes = this.#properties(this.#call("function () { return this.value; }")).internalProperties?.find(({ name }) => name === "[[Scopes]]");
      const locals = scopes === undefined ? [] : this.#properties(scopes.value).result.filter(({ value }) => LOCAL_SCOPE.test(value?.description ?? ""));
      // An inner variable hides an outer one.
      const variables = locals.reverse().flatMap(({ value }) => this.#properties(value).result.filter(({ name }) => isWanted(name)));
      return new Map(variables.map(({ name, value }) => [name, this.#fetch(value)]));
    } finally {
      this.#slot.value = undefined;
      this.#post("Runtime.releaseObjectGroup", { objectGroup: GROUP });
    }
  }

  #fetch({ objectId, value, unserializableValue }: Partial<Runtime.RemoteObject> = {}): unknown {
    this.#call("function (value) { this.value = value; }", { objectId, value, unserializableValue });
    return this.#slot.value;
  }

  #call(functionDeclaration: string, ...args: object[]): Runtime.RemoteObject {
    return this.#post<Runtime.CallFunctionOnReturnType>("Runtime.callFunctionOn", { objectId: this.#slotId, functionDeclaration, arguments: args, objectGroup: GROUP }).result;
  }

  #properties(object: Runtime.RemoteObject | undefined): Runtime.GetPropertiesReturnType {
    return this.#post("Runtime.getProperties", { objectId: object?.objectId, ownProperties: true });
  }

  #post<Reply>(method: string, parameters: object): Reply {
    let outcome: { error: Error | null; reply: unknown } | undefined;
    this.#session.post(method, parameters, (error, reply) => (outcome = { error, reply }));
    if (outcome === undefined || outcome.error) {
      throw outcome?.error ?? new Error("The inspector did not answer.");
    }
    return outcome.reply as Reply;
  }
}

let reader: ClosureReader | undefined;
const budget = new TimeBudget();

/** Finds no variables in a runtime without the inspector. */
function readClosure(code: Code, isWanted: (name: string) => boolean): Variables {
  const start = performance.now();
  try {
    reader ??= new ClosureReader(new (process.getBuiltinModule("node:inspector").Session)());
    return reader.read(code, isWanted);
  } catch {
    return new Map();
  } finally {
    budget.spendSince(start);
  }
}

/** Returns a step that reports what `code` captures, and warns if those variables change. */
export function watchCaptured({ def, branches, alwaysReplays }: WorkflowExecution, step: Step, code: Code): Step {
  if (!alwaysReplays && !budget.isLeft) {
    return step;
  }
  const captured = new Captured(code, def.run, (problem) => branches.warn("ARGUMENTS_CHANGED", `The step "${step.name}" ${problem}.`));
  return { ...step, settings: { ...step.settings, captured: captured.describe() }, body: (context) => captured.watch(() => step.body(context)) };
}

/** The variables that one step has captured when the function requested it. */
class Captured {
  readonly #body: Code;
  readonly #source: string;
  readonly #requested: Variables;
  readonly #sizes: Map<string, number | undefined>;
  readonly #onChange: (problem: string) => void;

  /** Ignores the variables outside the workflow's function, such as the counters of a test. */
  constructor(body: Code, workflow: Code, onChange: (problem: string) => void) {
    this.#body = body;
    this.#source = String(body);
    const used = new Set(this.#source.match(IDENTIFIER));
    const outer = readClosure(workflow, (name) => used.has(name));
    this.#requested = readClosure(body, (name) => used.has(name) && !outer.has(name));
    this.#sizes = new Map([...this.#requested].map(([name, value]) => [name, sizeOf(value)]));
    this.#onChange = onChange;
  }

  /** Returns the value for `StepOperation.captured`. Objects are left out, because other runs may share them. */
  describe(): string {
    const values = [...this.#requested.values()].filter((value) => ["string", "number", "bigint", "boolean"].includes(typeof value));
    return values.length === 0 ? "" : `${digest([...this.#requested.keys()])}:${digest(values)}`;
  }

  /** Runs an attempt, and reports a variable that the function has assigned since the request, or that the body assigns. */
  async watch(attempt: () => unknown): Promise<unknown> {
    const resized = [...this.#requested].filter(([name, value]) => sizeOf(value) !== this.#sizes.get(name)).map(([name]) => name);
    const isRead = (name: string): boolean => !this.#assigns(name) && !this.#modifies(name) && this.#requested.get(name) !== undefined;
    const stale = [...this.#changed(), ...resized].find(isRead);
    if (stale !== undefined) {
      this.#onChange(`reads the variable "${stale}", which the function has changed since it requested the step; pass the value in "args"`);
    }
    const objects = [...this.#requested].filter(([name]) => this.#modifies(name)).map(([name, value]) => ({ name, value, before: contentOf(value) }));
    const result = await attempt();
    const modified = objects.find(({ value, before }) => contentOf(value) !== before)?.name;
    const assigned = modified ?? this.#changed().find((name) => this.#assigns(name));
    if (assigned !== undefined) {
      this.#onChange(`assigns the variable "${assigned}", which a replay does not repeat; return the value from the step`);
    }
    return result;
  }

  #changed(): string[] {
    const current = this.#requested.size === 0 ? [] : [...readClosure(this.#body, (name) => this.#requested.has(name))];
    return current.filter(([name, value]) => !Object.is(value, this.#requested.get(name))).map(([name]) => name);
  }

  #assigns(name: string): boolean {
    return new RegExp(`${patternOf(name)}${ASSIGNMENT}|(\\+\\+|--)${patternOf(name)}`).test(this.#source);
  }

  #modifies(name: string): boolean {
    const variable = patternOf(name);
    const changes = [`${variable}${MEMBER}+${ASSIGNMENT}`, `${variable}${MEMBER}*${CHANGING_METHOD}`, `(delete |Object\\.assign\\()${variable}`];
    return new RegExp(changes.join("|")).test(this.#source);
  }
}

function patternOf(name: string): string {
  return `(?<![\\w$.])${name.replaceAll("$", "\\$")}(?![\\w$])`;
}

function sizeOf(value: unknown): number | undefined {
  if (Array.isArray(value)) {
    return value.length;
  }
  return value instanceof Map || value instanceof Set ? value.size : undefined;
}

/** Returns nothing for an object that is not data, such as the client of a database. */
function contentOf(value: unknown): string | undefined {
  try {
    return Buffer.from(fingerprint([value]).data).toString();
  } catch {
    return undefined;
  }
}

function digest(parts: unknown[]): string {
  return createHash("sha256").update(JSON.stringify(parts.map(String))).digest("hex");
}
