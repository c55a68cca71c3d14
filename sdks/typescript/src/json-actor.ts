/**
 * Actors without any proto: state, arguments and replies are JSON, and the actions are plain functions.
 */
import { types } from "node:util";

import type { Awaitable, Ctx, ReadCtx } from "./actor.js";
import { checkSettings } from "./binding.js";
import type { ValueCodec } from "./codec.js";
import type { ActionDef, ActorDef, ActorSettings, SettingsByAction, Streaming } from "./definition.js";
import { INIT_NAMES, jsonAction, jsonStreamingAction } from "./definition.js";
import type { Next } from "./describe.js";
import type { Duration } from "./duration.js";
import type { Kept, Lost } from "./json/lost.js";

// `any` stands for "whatever the author wrote": the argument's type is read from the function itself.
type Handler<Context> = (ctx: Context, argument: any) => unknown;

/** The functions of a JSON actor, by action name. */
export type Handlers<Context> = Record<string, Handler<Context>>;

type ArgumentOf<H> = H extends (ctx: never, ...rest: infer Rest) => unknown
  ? Rest extends []
    ? void
    : Rest[0]
  : never;
/** `[message]` of an async generator. `any` and `never` fit everything, and are replies. */
type Yielded<H> = H extends (...args: never[]) => infer R
  ? [R] extends [number]
    ? undefined
    : [R] extends [AsyncIterable<infer Message>]
      ? [Message]
      : undefined
  : undefined;
type AnswerOf<H> = H extends (...args: never[]) => infer R
  ? Yielded<H> extends [infer Message]
    ? Message
    : Answered<Awaited<R>>
  : never;
/** What the caller gets: the other actor's answer, where the action leaves it to one. */
type Answered<R> = R extends Next<never, infer Reply> ? Reply : R;
/** What the actors take to which an action forwards. */
type ForwardedOf<H> = H extends (...args: never[]) => infer R
  ? Awaited<R> extends infer Answer
    ? Answer extends Next<infer Arg, unknown>
      ? Arg
      : never
    : never
  : never;
/** Refuses actions that forward to another one which takes something else. */
type Fitting<Actions> = {
  readonly [K in keyof Actions]: [ForwardedOf<Actions[K]>] extends [never]
    ? unknown
    : ArgumentOf<Actions[K]> extends ForwardedOf<Actions[K]>
      ? unknown
      : { readonly "it forwards to an action that takes another argument": ForwardedOf<Actions[K]> };
};
/** Refuses initialisations that take something: nodes run them, and have nothing to give. */
type Startable<Actions> = {
  readonly [K in keyof Actions]: K extends (typeof INIT_NAMES)[number]
    ? undefined extends ArgumentOf<Actions[K]>
      ? unknown
      : { readonly "it runs by itself at the start of each life of an actor, without an argument": K }
    : unknown;
};
type Action<H> = ActionDef<ArgumentOf<H>, ArgumentOf<H>, AnswerOf<H>, AnswerOf<H>> &
  (Yielded<H> extends undefined ? unknown : Streaming);

/** What is lost of a state, unless it has a codec. */
type LostBy<State, StateCodec> = [StateCodec] extends [undefined] ? Lost<State> : never;
/** What is lost of arguments and replies, of those without codecs. */
type LostIn<Actions, PerAction> = {
  [K in keyof Actions]:
    | (HasCodec<PerAction, K, "argument"> extends true ? never : Lost<ArgumentOf<Actions[K]>>)
    | (HasCodec<PerAction, K, "reply"> extends true ? never : Lost<AnswerOf<Actions[K]>>);
}[keyof Actions];
type HasCodec<PerAction, K, Part extends "argument" | "reply"> = K extends keyof PerAction
  ? PerAction[K] extends { readonly [P in Part]: unknown }
    ? true
    : false
  : false;

/** The actions of a JSON actor, as callers see them. */
export type JsonActions<Actions, Reads> = {
  readonly [K in keyof Actions | keyof Reads]: K extends keyof Actions
    ? Action<Actions[K]>
    : K extends keyof Reads
      ? Action<Reads[K]>
      : never;
};

/** The names of a type's actions. Any text while the compiler has not read the functions yet: it checks twice. */
type NameIn<Actions, Reads> = [keyof Actions | keyof Reads] extends [never]
  ? string
  : Extract<keyof Actions | keyof Reads, string>;

/** Refuses settings of actions that there are not: the compiler takes a name more for a part of what it infers. */
type Known<PerAction, Names extends string> = { readonly [K in Exclude<keyof PerAction, Names>]: { readonly "there is no such action": K } };

/** The interval of a timer, unless its action needs an argument. */
type IntervalOf<Handlers, Name> = Name extends keyof Handlers
  ? undefined extends ArgumentOf<Handlers[Name]>
    ? Duration
    : Duration & { readonly "a timer has no argument to give": Name }
  : Duration;

/** What `defineActor` takes. Write `initial` before the functions, so that their context knows the state's type. */
export interface JsonActorSpec<State, Actions, Reads, StateCodec = undefined, PerAction = Record<never, never>>
  extends Omit<ActorSettings<NameIn<NoInfer<Actions>, NoInfer<Reads>>>, "timers"> {
  /** Actions that an actor runs at an interval while it is in memory. They get no argument. */
  readonly timers?: { readonly [K in NameIn<NoInfer<Actions>, NoInfer<Reads>>]?: IntervalOf<NoInfer<Actions & Reads>, K> };
  /** The type's name. */
  readonly type: string;
  /** The state of an actor that has none yet. Types without state, pooled ones, leave it out. */
  readonly initial?: () => State;
  /**
   * Makes a state of this version out of an older one, before any other code sees it. It gets the stored JSON, and gives the JSON
   * of today, which a `codec` then reads; a state that had no version has 0. The result is written with the next turn that
   * changes something. Members may come over from the stored state unseen by the compiler: `({ ...stored, title: stored.name })`.
   */
  readonly migrate?: (stored: any, fromVersion: number) => [StateCodec] extends [undefined] ? Partial<NoInfer<State>> : unknown;
  /** How the state becomes JSON: needed for a `Date`, a `Map`, a `Set`, bytes or classes in it. A schema of zod 4 is one. */
  readonly codec?: StateCodec & ValueCodec<NoInfer<State>>;
  /** Settings of single actions. */
  readonly perAction?: PerAction &
    SettingsByAction<NameIn<NoInfer<Actions>, NoInfer<Reads>>> &
    Known<PerAction, NameIn<NoInfer<Actions>, NoInfer<Reads>>>;
  /**
   * Runs before anything else in each life of an actor, as a turn with a commit of its own. A life may outlast a deploy: what
   * brings a state into a new shape belongs into `migrate`.
   */
  readonly init?: (ctx: Ctx<State>) => Awaitable<void>;
  /** Actions that may change state. An async generator, here or in `reads`, is a streaming action. */
  readonly actions: Actions & Handlers<Ctx<State>> & Fitting<NoInfer<Actions>> & Startable<NoInfer<Actions>>;
  /** Actions that only read: not committed, and safe to retry. */
  readonly reads?: Reads & Handlers<ReadCtx<State>>;
}

/** A JSON actor: give it to `serve`, to `TestKit.of`, and to `ref` for typed calls. */
export interface JsonActor<State = unknown, Actions = unknown, Reads = unknown>
  extends ActorDef<JsonActions<Actions, Reads>> {
  /** The state of an actor that has none yet. */
  readonly initial: () => State;
  /** The functions, by wire name. */
  readonly handlers: Readonly<Record<string, (ctx: never, argument: never) => unknown>>;
}

/**
 * Defines an actor by plain functions.
 *
 * @throws TypeError if a name is both an action and a read, if `init` is given twice, or if a timer or a
 * channel names an action that there is not.
 */
export function defineActor<
  State,
  const Actions,
  const Reads = Record<never, never>,
  StateCodec = undefined,
  PerAction = Record<never, never>,
>(
  spec: JsonActorSpec<State, Actions, Reads, StateCodec, PerAction>,
): JsonActor<State, Actions, Reads> & Kept<LostBy<State, StateCodec> | LostIn<Actions & Reads, PerAction>> {
  const { type, initial = () => ({}) as State, init, actions, reads, ...settings } = spec;
  const perAction = settings.perAction as ActorSettings["perAction"];
  const handlers: Record<string, (ctx: never, argument: never) => unknown> = {};
  const defs: Record<string, ActionDef> = {};
  // An action may call another one of its literal: this.add(ctx, 1).
  const add = (name: string, handler: unknown, readOnly: boolean, literal: unknown): void => {
    if (typeof handler !== "function") {
      throw new TypeError(`Actor "${type}": "${name}" must be a function.`);
    }
    if (Object.hasOwn(handlers, name)) {
      throw new TypeError(`Actor "${type}" defines "${name}" twice.`);
    }
    const bound = handler.bind(literal) as (ctx: never, argument: never) => unknown;
    const takesMore = handler.length > 1 && (INIT_NAMES as readonly string[]).includes(name);
    handlers[name] = takesMore ? explained(type, name, bound) : bound;
    const { argument, reply } = perAction?.[name] ?? {};
    const describe = types.isAsyncFunction(handler) && types.isGeneratorFunction(handler) ? jsonStreamingAction : jsonAction;
    defs[name] = describe<unknown, unknown>(name, { readOnly, ...(argument && { argument }), ...(reply && { reply }) });
  };
  if (init !== undefined) {
    add("init", init, false, spec);
  }
  for (const [name, handler] of Object.entries(actions)) {
    add(name, handler, false, actions);
  }
  for (const [name, handler] of Object.entries(reads ?? {})) {
    add(name, handler, true, reads);
  }
  checkSettings({ type, settings, actions: defs });
  return { type, initial, handlers, settings, actions: defs as never } as never;
}

/** An initialisation that has a parameter: if it fails for want of it, the error says why there is none. */
function explained<C, A>(type: string, name: string, handler: (ctx: C, argument: A) => unknown) {
  return async (ctx: C, argument: A): Promise<unknown> => {
    try {
      return await handler(ctx, argument);
    } catch (error) {
      if (!(error instanceof TypeError)) {
        throw error;
      }
      const why =
        `Actor "${type}": "${name}" runs by itself at the start of each life of an actor, without an argument. Give an action that ` +
        'you call with one another name, "open" for example.';
      throw new TypeError(`${error.message}. ${why}`, { cause: error });
    }
  };
}
