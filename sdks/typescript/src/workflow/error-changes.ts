/**
 * Notices that a deploy has renamed the class or a field of a step's error. JavaScript cannot list its classes, and a
 * failed `instanceof` is normal. The evidence is that the workflow function's code uses a stored name less often than before.
 */
import { currentOrigin } from "../turn/unawaited-errors.js";
import type { Stored, StoredObject } from "./error-fields.js";

/** How often the code has each term: a field's name, or `instanceof` and the name of a class. */
export type Uses = readonly (readonly [term: string, count: number])[];

const WORD = /[\w$]+/g;
const CLASS_TEST = /instanceof\s+(?:[\w$]+\.)*([\w$]+)/g;

/** Counts the uses of the error's classes and fields, and those of its causes. */
export function countUses(stored: Stored, source: string): Uses {
  const counts = countTerms(source);
  return [...new Set(termsOf(stored))].flatMap((term) => (counts.has(term) ? [[term, counts.get(term) as number] as const] : []));
}

/** The terms of one stored error that the function has lost. */
export class ErrorChanges {
  readonly #lost: ReadonlySet<string>;
  readonly #counts: ReadonlyMap<string, number>;

  private constructor(lost: ReadonlySet<string>, counts: ReadonlyMap<string, number>) {
    this.#lost = lost;
    this.#counts = counts;
  }

  /** Returns undefined if the function has lost none. */
  static find(uses: Uses | undefined, source: string | undefined): ErrorChanges | undefined {
    if (!uses?.length || source === undefined) {
      return undefined;
    }
    const counts = countTerms(source);
    const lost = uses.filter(([term, count]) => (counts.get(term) ?? 0) < count).map(([term]) => term);
    return lost.length === 0 ? undefined : new ErrorChanges(new Set(lost), counts);
  }

  /** Follows an `instanceof` that has failed. */
  checkClass(error: object, { js = [] }: StoredObject): void {
    const name = js.find((name) => this.#lost.has(classTerm(name)));
    const branches = currentOrigin()?.branches;
    if (name === undefined) {
      return;
    }
    // A later test of the same handler may still match, for example in a helper.
    queueMicrotask(() => {
      if (!classesOf(error).some((kind) => kind.name === name)) {
        const advice = "If you have renamed the class, also test for a class with the old name until its runs have finished.";
        branches?.warn("ERROR_NOT_RESTORED", `A stored error has the class ${name}, for which the function no longer tests. ${advice}`);
      }
    });
  }

  /** Follows an `instanceof` that has matched. If the class has lost a field, reports a read of one that the error lacks. */
  checkFields(error: object, { fields }: StoredObject): void {
    const words = new Set(classesOf(error).flatMap((kind) => String(kind).match(WORD) ?? []));
    const [removed] = fields.find(([name]) => this.#lost.has(name) && !words.has(name)) ?? [];
    if (removed === undefined) {
      return;
    }
    // `await` looks for `then` in every object.
    for (const name of [...words].filter((name) => this.#counts.has(name) && !(name in error) && name !== "then")) {
      const problem = `A stored error has the field "${removed}", which its class no longer has, and lacks the field "${name}".`;
      const advice = "If you have renamed the field, also read the old one until its runs have finished.";
      Object.defineProperty(error, name, {
        get: () => void currentOrigin()?.branches?.warn("ERROR_NOT_RESTORED", `${problem} ${advice}`),
        set: (value) => void Object.defineProperty(error, name, { value, enumerable: true, writable: true }),
        configurable: true,
      });
    }
  }
}

function classTerm(name: string): string {
  return `instanceof ${name}`;
}

function countTerms(source: string): Map<string, number> {
  const counts = new Map<string, number>();
  const tests = [...source.matchAll(CLASS_TEST)].map(([, name = ""]) => classTerm(name));
  [...tests, ...(source.match(WORD) ?? [])].forEach((term) => counts.set(term, (counts.get(term) ?? 0) + 1));
  return counts;
}

function termsOf(stored: Stored): string[] {
  if ("value" in stored) return [];
  if ("items" in stored) return stored.items.flatMap(termsOf);
  return [...(stored.js ?? []).map(classTerm), ...stored.fields.flatMap(([name, field]) => [name, ...termsOf(field)])];
}

function classesOf(value: object): Function[] {
  const prototype: object | null = Object.getPrototypeOf(value);
  return prototype === null || prototype === Error.prototype ? [] : [prototype.constructor, ...classesOf(prototype)];
}
