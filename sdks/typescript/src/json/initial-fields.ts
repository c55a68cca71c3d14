/** Implements the setting `fillMissing`: fields that a stored state lacks get their values from the initial state. */
import { isJsonObject } from "./match-elements.js";
import { readJson } from "./read.js";
import { writeJson } from "./write.js";

/** The top-level fields of a type's initial state. */
export class InitialFields {
  readonly #encodeInitial: () => string | undefined;
  #names: readonly string[] | undefined;

  /** @param encodeInitial Returns a new initial state as JSON text. */
  constructor(encodeInitial: () => string | undefined) {
    this.#encodeInitial = encodeInitial;
  }

  /** Adds the missing fields to an encoded state. Returns undefined if none is missing. */
  fill(text: string): { readonly text: string; readonly names: readonly string[] } | undefined {
    const state = readJson(text);
    const names = this.#missingIn(state);
    if (names.length === 0) {
      return undefined;
    }
    const initial = this.#initial();
    const added = Object.fromEntries(names.map((name) => [name, initial[name]]));
    return { text: writeJson({ ...(state as object), ...added }, "state") as string, names };
  }

  /** @throws TypeError if a turn has removed a field, because the next turn would see its initial value again. */
  requireAll(text: string): void {
    const [name] = this.#missingIn(JSON.parse(text));
    if (name !== undefined) {
      throw new TypeError(`state.${name} is missing, so fillMissing would restore its initial value: set it to null instead.`);
    }
  }

  #missingIn(state: unknown): readonly string[] {
    this.#names ??= Object.keys(this.#initial());
    return isJsonObject(state) ? this.#names.filter((name) => !Object.hasOwn(state, name)) : [];
  }

  #initial(): Readonly<Record<string, unknown>> {
    const initial = readJson(this.#encodeInitial() ?? "null");
    return isJsonObject(initial) ? initial : {};
  }
}
