/**
 * Call descriptions: values that hold a target, an action and an argument without making the call. Tells, timers,
 * pipes, forwards and schedules take them.
 */
import { keyOf } from "./address.js";
import type { ActionMap, ActorDef, AnyAction, ArgInitOf, ArgOf, ReplyOf } from "./definition.js";
import type { ActorAddress } from "./invoker.js";

declare const answers: unique symbol;

/** A description of a call that has not been made. Create one with `to`. */
export interface Call<Reply = unknown> {
  /** The actor to call. */
  readonly target: ActorAddress;
  /** The action to call. */
  readonly action: AnyAction;
  /** The call's argument. */
  readonly argument: unknown;
  /** Carries the reply type for the compiler. Never set at run time. */
  readonly [answers]?: () => Reply;
}

/**
 * An action of a specific actor. Call it with an argument to get a `Call`, or pass it to `ctx.forward` without calling
 * it.
 */
export interface CallTo<A extends AnyAction = AnyAction> {
  /** Returns a description of the call. Does not call the actor. */
  (...argument: DescribedArgs<A>): Call<ReplyOf<A>>;
  /** The actor to call. */
  readonly target: ActorAddress;
  /** The action to call. */
  readonly action: A;
}

/**
 * The parameters of a `CallTo`. The argument is optional if the action takes none, or takes a message without required
 * fields.
 */
type DescribedArgs<A> = undefined extends ArgInitOf<A>
  ? [argument?: ArgInitOf<A>]
  : Record<never, never> extends ArgInitOf<A>
    ? [argument?: ArgInitOf<A>]
    : [argument: ArgInitOf<A>];

/** The result of `to`: a `CallTo` for each action of one actor. */
export type CallsTo<Actions extends ActionMap> = {
  readonly [K in keyof Actions]: CallTo<Actions[K]>;
};

/** A value that identifies an actor type: a JSON actor, a generated definition, or an actor class. */
export type Described<Actions extends ActionMap> =
  | Pick<ActorDef<Actions>, "type" | "actions">
  | { readonly def: Pick<ActorDef<Actions>, "type" | "actions"> };

/**
 * Describes calls to an actor without making them: `to(audit, "main").overflow({ id })`.
 *
 * @param key The actor's key. It may be omitted for named and pooled types.
 * @param system The target actor's system. Default: the system of the actor or client that makes the call.
 * @throws CallboardError INVALID_ACTOR_KEY if the key is undefined, or is required and omitted.
 */
export function to<Actions extends ActionMap>(
  other: Described<Actions>,
  key?: string,
  system = "",
): CallsTo<Actions> {
  const def = "def" in other ? other.def : other;
  const target: ActorAddress = { system, type: def.type, key: keyOf(def, key, arguments.length > 1) };
  const calls: Record<string, unknown> = {};
  for (const name of Object.keys(def.actions)) {
    const action = def.actions[name] as AnyAction;
    const describe = (argument?: unknown): Call => ({ target, action, argument });
    describe.target = target;
    describe.action = action;
    calls[name] = describe;
  }
  return calls as CallsTo<Actions>;
}

declare const answersFor: unique symbol;

/**
 * The result of `ctx.pipe` and `ctx.forward`. An action returns this value to pass its call on to another actor.
 *
 * - `Arg`: the type that the current action's argument must have, so that the other actor accepts it.
 * - `Reply`: the other actor's reply type.
 */
export interface Next<in Arg, out Reply> {
  /** Carries the types for the compiler. Never set at run time. */
  readonly [answersFor]: (argument: Arg) => Reply;
}

/** The result of forwarding to action `A`, which receives this action's argument and replies to the original caller. */
export type ForwardTo<A extends AnyAction> = Next<ArgOf<A>, ReplyOf<A>>;

/** The run-time value behind `Next`: a pipe or a forward. @internal */
export class NextCall {
  /** The call to the next actor. For a forward, its argument is undefined. */
  readonly call: Call;
  readonly kind: "pipe" | "forward";

  constructor(kind: "pipe" | "forward", call: Call) {
    this.kind = kind;
    this.call = call;
  }
}
