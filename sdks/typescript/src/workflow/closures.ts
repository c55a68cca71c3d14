/** Reads the variables of a closure, which only the inspector can do. */
import type { Runtime, Session } from "node:inspector";

export type Code = (...args: any[]) => unknown;
export type Variables = Map<string, unknown>;

/** The scopes that belong to a call of a function. A module's variables are shared by all runs. */
const LOCAL_SCOPE = /^(Closure|Block|Catch)/;
const GROUP = "callboard";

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
      const all = scopes === undefined ? [] : this.#properties(scopes.value).result;
      const locals = all.filter(({ value }) => LOCAL_SCOPE.test(value?.description ?? ""));
      // A CommonJS module is an anonymous function.
      if (locals.at(-1)?.value?.description === "Closure" && !all.some(({ value }) => value?.description === "Module")) {
        locals.pop();
      }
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

/** Finds no variables in a runtime without the inspector. */
export function readClosure(code: Code, isWanted: (name: string) => boolean): Variables {
  try {
    reader ??= new ClosureReader(new (process.getBuiltinModule("node:inspector").Session)());
    return reader.read(code, isWanted);
  } catch {
    return new Map();
  }
}
