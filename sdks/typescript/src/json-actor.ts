/**
 * Implements `defineActor`, for actors without protos: state, arguments and replies are JSON, and actions are plain
 * functions.
 */
import { types } from "node:util";

import type { Awaitable, Ctx, ReadCtx } from "./actor.js";
import { checkSettings } from "./binding.js";
import type { ValueCodec } from "./codec.js";
import type { ActionDef, ActorDef, ActorSettings, SettingsByAction, Streaming } from "./definition.js";
import { INIT_NAMES, jsonAction, jsonStreamingAction } from "./definition.js";
import type { Next } from "./describe.js";
import type { Duration } from "./duration.js";
import type { JsonCheck, NonJson } from "./json/type-check.js";
import type { ActionSchemas, ActorSchemas, InputOf, OutputOf, Schema } from "./schema.js";
import { argumentCodec, checkSchemas, replyCodec } from "./schema.js";

// `any` accepts every argument type. The real type is inferred from each function.
type Handler<Context> = (ctx: Context, argument: any) => unknown;

/** The functions of a JSON actor, by action name. */
export type Handlers<Context> = Record<string, Handler<Context>>;

type ArgumentOf<H> = H extends (ctx: never, ...rest: infer Rest) => unknown
  ? Rest extends []
    ? void
    : Rest[0]
  : never;
/**
 * `[Message]` if the handler is an async generator, otherwise undefined. Return types `any` and `never` count as plain
 * replies.
 */
type Yielded<H> = H extends (...args: never[]) => infer R
  ? [R] extends [number]
    ? undefined
    : [R] extends [AsyncIterable<infer Message>]
      ? [Message]
      : undefined
  : undefined;
type HandlerReply<H> = H extends (...args: never[]) => infer R
  ? Yielded<H> extends [infer Message]
    ? Message
    : CallerReply<Awaited<R>>
  : never;
/** The reply type that the caller receives. For a pipe or forward, it is the other actor's reply type. */
type CallerReply<R> = R extends Next<never, infer Reply> ? Reply : R;
/** The argument types of the actions that a handler forwards to. */
type ForwardedOf<H> = H extends (...args: never[]) => infer R
  ? Awaited<R> extends infer Answer
    ? Answer extends Next<infer Arg, unknown>
      ? Arg
      : never
    : never
  : never;
/** Causes a compile error if an action forwards to an action with an incompatible argument type. */
type ForwardCheck<Actions> = {
  readonly [K in keyof Actions]: [ForwardedOf<Actions[K]>] extends [never]
    ? unknown
    : ArgumentOf<Actions[K]> extends ForwardedOf<Actions[K]>
      ? unknown
      : { readonly "it forwards to an action that takes another argument": ForwardedOf<Actions[K]> };
};
/** Causes a compile error if an init action requires an argument, because nodes run it without one. */
type InitCheck<Actions> = {
  readonly [K in keyof Actions]: K extends (typeof INIT_NAMES)[number]
    ? undefined extends ArgumentOf<Actions[K]>
      ? unknown
      : { readonly "an init action runs automatically on each activation, without an argument": K }
    : unknown;
};
/** The schema of an action's argument or reply; undefined if it has none. */
type SchemaOf<Schemas, K, Part extends keyof ActionSchemas> = Schemas extends { readonly actions: infer ByAction }
  ? K extends keyof ByAction
    ? ByAction[K] extends { readonly [P in Part]: infer S extends Schema }
      ? S
      : undefined
    : undefined
  : undefined;
/** The output type of schema `S`, or `Otherwise` if there is no schema. */
type ReadBy<S, Otherwise> = [S] extends [Schema] ? OutputOf<S> : Otherwise;
/**
 * The type that can be encoded with schema `S`. For Zod 4 this includes the output type, because Zod can convert an
 * output back to its input.
 */
export type WrittenFor<S, Otherwise> = [S] extends [Schema] ? InputOf<S> | (S extends { readonly encode: unknown } ? OutputOf<S> : never) : Otherwise;
/** The state type: the state schema's output or, without a schema, the return type of `initial`. */
type StateBy<Schemas, State> = Schemas extends { readonly state: infer S extends Schema } ? OutputOf<S> : State;
/**
 * Widens literal types. The compiler infers `initial` before it knows the schema, and so types a literal like "open" as
 * `string`. The schema checks the exact values at run time.
 */
type Widened<T> = T extends string
  ? string
  : T extends number
    ? number
    : T extends boolean
      ? boolean
      : T extends readonly (infer Element)[]
        ? readonly Widened<Element>[]
        : T extends Record<string, unknown>
          ? { [K in keyof T]: Widened<T[K]> }
          : T;
/** The return type of `migrate`: the JSON that the schema then parses. */
type MigratedBy<Schemas, State> = Schemas extends { readonly state: infer S extends Schema } ? InputOf<S> : State;
/** Derives each handler's argument type from its schema, and checks its return type. */
type SchemaHandlers<Schemas, Context> = Schemas extends { readonly actions: infer ByAction }
  ? {
      readonly [K in keyof ByAction]?: (
        ctx: Context,
        argument: ReadBy<SchemaOf<Schemas, K, "argument">, any>,
      ) => Returned<WrittenFor<SchemaOf<Schemas, K, "reply">, unknown>>;
    }
  : unknown;
type Returned<Reply> = Awaitable<Reply | Next<never, Reply>> | AsyncIterable<Reply>;

type Action<H, Argument = undefined, Reply = undefined> = ActionDef<
  ReadBy<Argument, ArgumentOf<H>>,
  WrittenFor<Argument, ArgumentOf<H>>,
  ReadBy<Reply, HandlerReply<H>>,
  WrittenFor<Reply, HandlerReply<H>>
> &
  (Yielded<H> extends undefined ? unknown : Streaming);

/** The types in the state that JSON cannot represent, or `never` if the state has a codec. */
type NonJsonInState<State, StateCodec, Schemas> = Schemas extends { readonly state: infer S }
  ? NonJson<InputOf<S>>
  : [StateCodec] extends [undefined]
    ? NonJson<State>
    : never;
/** The types that JSON cannot represent in arguments and replies without a codec. */
type NonJsonInActions<Actions, PerAction, Schemas> = {
  [K in keyof Actions]:
    | (HasCodec<PerAction, K, "argument"> extends true ? never : NonJsonOf<SchemaOf<Schemas, K, "argument">, ArgumentOf<Actions[K]>>)
    | (HasCodec<PerAction, K, "reply"> extends true ? never : NonJsonOf<SchemaOf<Schemas, K, "reply">, HandlerReply<Actions[K]>>);
}[keyof Actions];
/**
 * Finds the types that JSON cannot represent in the input type of schema `S`, because values are sent in that form. If
 * there is no schema, checks `Otherwise` instead.
 */
type NonJsonOf<S, Otherwise> = NonJson<[S] extends [Schema] ? InputOf<S> : Otherwise>;
type HasCodec<PerAction, K, Part extends "argument" | "reply"> = K extends keyof PerAction
  ? PerAction[K] extends { readonly [P in Part]: unknown }
    ? true
    : false
  : false;

/** The actions of a JSON actor, as callers see them. */
export type JsonActions<Actions, Reads, Schemas = unknown> = {
  readonly [K in keyof Actions | keyof Reads]: K extends keyof Actions
    ? Action<Actions[K], SchemaOf<Schemas, K, "argument">, SchemaOf<Schemas, K, "reply">>
    : K extends keyof Reads
      ? Action<Reads[K], SchemaOf<Schemas, K, "argument">, SchemaOf<Schemas, K, "reply">>
      : never;
};

/**
 * The union of a type's action names. It is `string` in the compiler's first pass, before the handlers have been
 * inferred.
 */
type NameIn<Actions, Reads> = [keyof Actions | keyof Reads] extends [never]
  ? string
  : Extract<keyof Actions | keyof Reads, string>;

/** Causes a compile error for `perAction` entries that name no action. Inference would otherwise accept extra names. */
type ActionNameCheck<PerAction, Names extends string> = {
  readonly [K in Exclude<keyof PerAction, Names>]: { readonly "there is no such action": K };
};

/** The type of a timer's interval. Causes a compile error if the timer's action requires an argument. */
type IntervalOf<Handlers, Name> = Name extends keyof Handlers
  ? undefined extends ArgumentOf<Handlers[Name]>
    ? Duration
    : Duration & { readonly "the action of a timer cannot require an argument": Name }
  : Duration;

/**
 * The argument of `defineActor`. Put `initial` before the actions, so that TypeScript can infer the type of
 * `ctx.state`.
 */
export interface JsonActorSpec<State, Actions, Reads, StateCodec = undefined, PerAction = Record<never, never>, Schemas = unknown>
  extends Omit<ActorSettings<NameIn<NoInfer<Actions>, NoInfer<Reads>>>, "timers"> {
  /** Actions that run at an interval while the actor is in memory. They receive no argument. */
  readonly timers?: { readonly [K in NameIn<NoInfer<Actions>, NoInfer<Reads>>]?: IntervalOf<NoInfer<Actions & Reads>, K> };
  /** The type's name. */
  readonly type: string;
  /** Returns the initial state of a new actor. Omit it for stateless types, such as pooled ones. */
  readonly initial?: () => State & Widened<StateBy<NoInfer<Schemas>, unknown>>;
  /**
   * Standard Schema validators (Zod, Valibot) for the state and for each action's argument and reply. The types of the
   * actions and of typed calls are inferred from them.
   */
  readonly schemas?: Schemas & ActorSchemas;
  /**
   * Converts a state from an older version, before any other code sees it. The function receives the stored JSON and
   * the stored version, which is 0 for an unversioned state. Returns JSON in the current format, which `codec` then
   * decodes. The result is stored by the next turn that changes the state.
   *
   * The return type is partial, because the compiler cannot see fields that are copied from the stored state:
   * `({ ...stored, title: stored.name })`.
   */
  readonly migrate?: (stored: any, fromVersion: number) => [StateCodec] extends [undefined] ? Partial<NoInfer<MigratedBy<Schemas, State>>> : unknown;
  /**
   * The codec that converts the state to and from JSON. Required if the state contains a `Date`, `Map`, `Set`, bytes or
   * class instances. A Zod 4 schema is a valid codec.
   */
  readonly codec?: StateCodec & ValueCodec<NoInfer<State>>;
  /** Settings of individual actions. */
  readonly perAction?: PerAction &
    SettingsByAction<NameIn<NoInfer<Actions>, NoInfer<Reads>>> &
    ActionNameCheck<PerAction, NameIn<NoInfer<Actions>, NoInfer<Reads>>>;
  /**
   * A function that runs at the start of each activation, before any call. It runs as a separate turn with its own
   * commit. Convert old states in `migrate`, not here: an actor can stay active across a deploy, and `init` does not
   * run again in that case.
   */
  readonly init?: (ctx: Ctx<StateBy<Schemas, State>>) => Awaitable<void>;
  /** Actions that may change state. An async generator, here or in `reads`, is a streaming action. */
  readonly actions: Actions &
    Handlers<Ctx<StateBy<Schemas, State>>> &
    SchemaHandlers<Schemas, Ctx<StateBy<Schemas, State>>> &
    ForwardCheck<NoInfer<Actions>> &
    InitCheck<NoInfer<Actions>>;
  /** Read-only actions. They cause no commit and are safe to retry. */
  readonly reads?: Reads & Handlers<ReadCtx<StateBy<Schemas, State>>> & SchemaHandlers<Schemas, ReadCtx<StateBy<Schemas, State>>>;
}

/** The result of `defineActor`. Pass it to `serve`, to `TestKit.of`, or to `ref` for typed calls. */
export interface JsonActor<State = unknown, Actions = unknown, Reads = unknown, Schemas = unknown>
  extends ActorDef<JsonActions<Actions, Reads, Schemas>> {
  /** Returns the initial state of a new actor. */
  readonly initial: () => State;
  /** The action functions, keyed by wire name. */
  readonly handlers: Readonly<Record<string, (ctx: never, argument: never) => unknown>>;
}

/**
 * Defines an actor type whose actions are plain functions, and whose state, arguments and replies are JSON.
 *
 * @throws TypeError if:
 * - a name appears in both `actions` and `reads`, or `init` is defined twice;
 * - a timer, channel, source or schema refers to an unknown action;
 * - `schemas` is malformed, or a value has both a schema and a codec.
 */
export function defineActor<
  State,
  const Actions,
  const Reads = Record<never, never>,
  StateCodec = undefined,
  PerAction = Record<never, never>,
  Schemas = unknown,
  const Queries = unknown,
>(
  spec: JsonActorSpec<State, Actions, Reads, StateCodec, PerAction, Schemas> & { readonly queries?: Queries },
): JsonActor<StateBy<Schemas, State>, Actions, Reads, Schemas> &
  (unknown extends Queries ? unknown : { readonly queries: Queries }) &
  JsonCheck<NonJsonInState<State, StateCodec, Schemas> | NonJsonInActions<Actions & Reads, PerAction, Schemas>> {
  const { type, initial = () => ({}) as State, init, actions, reads, ...settings } = spec;
  const perAction = settings.perAction as ActorSettings["perAction"];
  const schemas: ActorSchemas = settings.schemas ?? {};
  checkSchemas(type, schemas);
  refuseBoth(type, "the state", schemas.state, settings.codec);
  const handlers: Record<string, (ctx: never, argument: never) => unknown> = {};
  const defs: Record<string, ActionDef> = {};
  // Handlers are bound to their object literal, so that one action can call another: this.add(ctx, 1).
  const add = (name: string, handler: unknown, readOnly: boolean, literal: unknown): void => {
    if (typeof handler !== "function") {
      throw new TypeError(`Actor "${type}": "${name}" must be a function.`);
    }
    if (Object.hasOwn(handlers, name)) {
      throw new TypeError(`Actor "${type}" defines "${name}" twice.`);
    }
    const bound = handler.bind(literal) as (ctx: never, argument: never) => unknown;
    const takesMore = handler.length > 1 && (INIT_NAMES as readonly string[]).includes(name);
    handlers[name] = takesMore ? withInitHint(type, name, bound) : bound;
    const { argument, reply } = perAction?.[name] ?? {};
    const describe = types.isAsyncFunction(handler) && types.isGeneratorFunction(handler) ? jsonStreamingAction : jsonAction;
    const declared = schemas.actions?.[name] ?? {};
    refuseBoth(type, `the argument of "${name}"`, declared.argument, argument);
    refuseBoth(type, `the reply of "${name}"`, declared.reply, reply);
    defs[name] = {
      ...describe<unknown, unknown>(name, { readOnly, ...(argument && { argument }), ...(reply && { reply }) }),
      ...(declared.argument && { input: argumentCodec(declared.argument, name) }),
      ...(declared.reply && { output: replyCodec(declared.reply) }),
    };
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
  return { type, initial, handlers, settings, actions: defs, ...(settings.queries && { queries: settings.queries }) } as never;
}

function refuseBoth(type: string, what: string, schema: Schema | undefined, codec: unknown): void {
  if (schema !== undefined && codec !== undefined) {
    throw new TypeError(`Actor "${type}": ${what} has a schema and a codec. Remove one of them.`);
  }
}

/**
 * Wraps an init action that declares an argument. If it throws a TypeError, the message explains why the argument is
 * missing.
 */
function withInitHint<C, A>(type: string, name: string, handler: (ctx: C, argument: A) => unknown) {
  return async (ctx: C, argument: A): Promise<unknown> => {
    try {
      return await handler(ctx, argument);
    } catch (error) {
      if (!(error instanceof TypeError)) {
        throw error;
      }
      const hint =
        `Actor "${type}": "${name}" runs automatically on each activation, without an argument. To call it with an ` +
        'argument, give it another name, such as "open".';
      throw new TypeError(`${error.message}. ${hint}`, { cause: error });
    }
  };
}
