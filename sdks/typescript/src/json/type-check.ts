/** Compile-time detection of types that JSON cannot represent. */

/** Limits the recursion depth. Deeper values are checked at run time, when they are encoded. */
type Depth = [never, 0, 1, 2, 3, 4, 5];

type Scalar = string | number | bigint | boolean | null | undefined;
type Unsupported =
  | symbol
  | ((...args: never) => unknown)
  | Date
  | RegExp
  | Error
  | ReadonlyMap<never, unknown>
  | ReadonlySet<never>
  | PromiseLike<unknown>
  | ArrayBuffer
  | ArrayBufferView;

/**
 * The types within `T` that do not survive a JSON round trip, or `never` if there are none. `any` and `unknown` are not
 * checked.
 */
export type NonJson<T, D extends number = 6> = [D] extends [never]
  ? never
  : 0 extends 1 & T
    ? never
    : T extends Scalar
      ? never
      : T extends Unsupported
        ? T
        : T extends readonly (infer Element)[]
          ? NonJson<Element, Depth[D]>
          : T extends object
            ? { [K in keyof T]-?: NonJson<T[K], Depth[D]> }[keyof T]
            : never;

/** Causes a compile error that names the unsupported types `L` when the actor is passed to `serve` or the test kit. */
export type JsonCheck<L> = [L] extends [never]
  ? unknown
  : { readonly "JSON cannot represent this type; add a codec to the actor, or to the action in perAction": L };

/** The constraint that `serve` and the test kit use to reject actors that `JsonCheck` has marked. */
export interface JsonSafe {
  readonly "JSON cannot represent this type; add a codec to the actor, or to the action in perAction"?: never;
}
