/** Represents JSON numbers that a JavaScript `number` cannot hold exactly. */

/**
 * A decimal with more digits than a `number` can hold, for example one that another language wrote. It is encoded again
 * with all of its digits. Integers beyond 2^53 are decoded as `bigint`s instead.
 */
export class ExactNumber {
  readonly #text: string;

  /** @throws TypeError if the text is not a valid JSON number. */
  constructor(text: string) {
    if (!/^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/.test(text)) {
      throw new TypeError(`"${text}" is not a valid JSON number.`);
    }
    this.#text = text;
  }

  /** Returns the number with all its digits. */
  toString(): string {
    return this.#text;
  }

  /** Returns the nearest `number`, so that the value works in arithmetic. */
  valueOf(): number {
    return Number(this.#text);
  }

  /**
   * Returns the digits as a string, for `JSON.stringify` in logs. In states, arguments and replies, the SDK encodes the
   * value as a JSON number instead.
   */
  toJSON(): string {
    return this.#text;
  }
}
