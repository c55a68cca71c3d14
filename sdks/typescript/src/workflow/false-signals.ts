/** Notices a function that tests `{ value: false }` for truth, and so mistakes a refusal for consent. */
import type { Code } from "./closures.js";
import { readClosure } from "./closures.js";

export class FalseSignals {
  /** The results whose value nothing has read, each with the name of its signal. */
  readonly #unread = new Map<unknown, string>();

  /** Watches the field `value` of a wait's result. */
  add(name: string, result: object): void {
    let value: unknown = false;
    const get = (): unknown => {
      this.#unread.delete(result);
      return value;
    };
    Object.defineProperty(result, "value", { get, set: (next) => void (value = next) });
    this.#unread.set(result, name);
  }

  /** Forgets the signals that a step may read, because a replay does not run its body. */
  onStep(body: Code): void {
    if (this.#unread.size === 0) {
      return;
    }
    const words = new Set(String(body).match(/[\w$]+/g));
    if (words.has("value")) {
      return this.#unread.clear();
    }
    readClosure(body, (name) => words.has(name)).forEach((captured) => this.#unread.delete(captured));
  }

  /** Describes the first signal whose value nothing has read. */
  describeUnread(): string | undefined {
    const [name] = this.#unread.values();
    return name && `The signal "${name}" had the value false, which the function has not read. The result of that wait always counts as true, so test its field "value".`;
  }
}
