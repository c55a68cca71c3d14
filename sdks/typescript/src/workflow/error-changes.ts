/**
 * Reports the stored errors whose class or fields the function does not recognise. That is often normal, so the node warns only
 * if the first execution has not reported the same.
 */
import type { StoredObject } from "./error-fields.js";
import { STANDARD_FIELDS } from "./error-fields.js";

const WORD = /[\w$]+/g;

export class ErrorChanges {
  readonly #send: (message: string) => void;
  readonly #sent = new Set<string>();
  /** The errors that have failed a test since the last request. */
  readonly #tested = new Set<StoredObject>();
  /** The errors whose most specific class has matched. */
  readonly #recognised = new WeakSet<StoredObject>();

  constructor(send: (message: string) => void) {
    this.#send = send;
  }

  /** Follows a failed `instanceof`. A later test of the same handler may still match. */
  onMismatch(stored: StoredObject): void {
    this.#tested.add(stored);
  }

  /** Follows an `instanceof` that has given the error the class of `prototype`. */
  onMatch(stored: StoredObject, prototype: object): void {
    const className = prototype.constructor.name;
    if (className !== stored.js?.[0] || this.#recognised.has(stored)) {
      return;
    }
    this.#recognised.add(stored);
    const words = new Set(sourceOf(prototype).match(WORD));
    for (const [name] of stored.fields.filter(([name]) => !words.has(name) && name !== "cause" && !STANDARD_FIELDS.has(name))) {
      this.#report(`A stored ${className} has the field "${name}", which its class no longer has. If you have renamed the field, keep the old one`);
    }
  }

  /** Must precede each request, because the node tells a replay from a first execution by the requests so far. */
  flush(): void {
    const tested = [...this.#tested];
    this.#tested.clear();
    for (const { js } of tested.filter((stored) => stored.js?.length && !this.#recognised.has(stored))) {
      this.#report(`A stored error has the class ${js?.[0]}, for which the function no longer tests. If you have renamed the class, also test for one with the old name`);
    }
  }

  #report(finding: string): void {
    if (!this.#sent.has(finding)) {
      this.#sent.add(finding);
      this.#send(`${finding} until its runs have finished.`);
    }
  }
}

function sourceOf(prototype: object | null): string {
  return prototype === null || prototype === Error.prototype ? "" : `${prototype.constructor} ${sourceOf(Object.getPrototypeOf(prototype))}`;
}
