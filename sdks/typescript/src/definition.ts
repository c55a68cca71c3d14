/**
 * Definitions of actor types. Generated code and `defineActor` produce them, and clients, hosts and the test kit read
 * them. They are plain data with TypeScript types attached, so the compiler checks action names and arguments.
 */
import type {
  DescMessage,
  DescService,
  Message,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";

import type { Codec, ValueCodec } from "./codec.js";
import { jsonCodec, protobufCodec } from "./codec.js";
import type { Duration } from "./duration.js";
import type { NonJson } from "./json/type-check.js";
import type { Declarations } from "./queries/declarations.js";
import type { ActorSchemas } from "./schema.js";

/** How many actors a type has: exactly one ("named"), or one per key ("keyed", or its synonym "unnamed"). */
export type Kind = "named" | "keyed" | "unnamed";

/**
 * How an actor's state is stored: committed before each reply ("durable"), saved at an interval ("snapshot"), or never
 * saved ("volatile").
 */
export type Durability = "durable" | "snapshot" | "volatile";

/**
 * Which actors of a type receive a channel's messages.
 *
 * - "active": the actors that are in memory receive each message at most once.
 * - "every": every actor with a stored state receives each message exactly once. The single actor of a named type is
 *   always included.
 */
export type Deliver = "active" | "every";

/** A type's subscription to a channel. */
export interface ChannelSettings<Names extends string = string> {
  /** The action that receives the messages. Default "receive". */
  readonly action?: Names;
  /** Which actors receive the messages. Default "every" for named types and "active" for others. */
  readonly deliver?: Deliver;
}

/**
 * The names that mark an action as the init action. A node runs the init action, without an argument, at the start of
 * each activation.
 *
 * @internal
 */
export const INIT_NAMES = ["init", "Init", "setup", "Setup"] as const;

/** The cluster-wide size of a pooled type's pool. */
export interface PoolSettings {
  /** The number of instances that always stay in memory. Default 0. */
  readonly min?: number;
  /** The maximum number of instances that run concurrently. Default 16. */
  readonly max?: number;
}

/** How much of an actor's state history is retained for reading and restoring. */
export interface HistorySettings {
  /** The number of revisions to retain. */
  readonly revisions?: number;
  /** How long to retain revisions. */
  readonly age?: Duration;
}

/** The retry policy for one-way calls (tells, sends, delayed and scheduled calls) whose action fails. */
export interface RetrySettings {
  /** The total number of attempts, after which the call becomes a dead letter. Default 10; 1 disables retries. */
  readonly attempts?: number;
  /** The pause after the first attempt. It doubles after each further attempt. Default 1 s. */
  readonly pause?: Duration;
  /** The longest pause between attempts, which can be at most one day. Default 1 minute. */
  readonly maxPause?: Duration;
  /** The `ActorError` reasons to retry. By default, an `ActorError` is the call's final result. */
  readonly reasons?: readonly string[];
}

/** Offers an action, a declared query or a workflow as a tool of the MCP endpoint. */
export interface ToolSettings {
  /** The text from which a model learns when to use the tool. For a protobuf method, "" selects its comment. */
  readonly description: string;
  /** Up to 64 ASCII letters, digits, `_`, `-` or `.`. Default: "TYPE_ACTION", or the workflow's name. */
  readonly name?: string;
  /** The pattern of the actor's key or the run's id, such as "{subject}". Default "{key}", which the model supplies. */
  readonly key?: string;
}

/** Makes the node store a record of each turn of a durable type. */
export interface CallHistorySettings {
  /** How long records are kept. Default 30 days. */
  readonly maxAge?: Duration;
  /** If true, records include the argument and the reply. */
  readonly payloads?: boolean;
}

/** Settings of one action. */
export interface ActionSettings {
  /** Makes the action a tool of the MCP endpoint. */
  readonly tool?: ToolSettings;
  /**
   * True if only actors, timers, schedules and channel subscriptions may call the action. Other callers get
   * PERMISSION_DENIED.
   */
  readonly internal?: boolean;
  /**
   * The retry policy for one-way calls. Default: up to ten attempts after an unexpected exception or an `ActorError`
   * with `tryAgain`.
   */
  readonly retry?: RetrySettings;
  /** How long one turn of this action may take. Default: the type's `turnTimeout`. */
  readonly turnTimeout?: Duration;
  /** The codec that converts the argument to and from JSON. Only actors without protos use this setting. */
  readonly argument?: ValueCodec<any>;
  /** The codec that converts the reply to and from JSON. Only actors without protos use this setting. */
  readonly reply?: ValueCodec<any>;
}

/** Settings of individual actions, keyed by their TypeScript names. */
export type SettingsByAction<Names extends string> = { readonly [K in Names]?: ActionSettings };

/** Settings of an actor type. `Names` is the union of its action names. Unset settings use the server's defaults. */
export interface ActorSettings<Names extends string = string> extends Declarations<Names> {
  /** Actions that run at an interval while the actor is in memory. They receive no argument. */
  readonly timers?: { readonly [K in Names]?: Duration };
  /** The channels that the type subscribes to, each with the action that receives its messages. */
  readonly channels?: Readonly<Record<string, Names | ChannelSettings<Names>>>;
  /**
   * The size of the pool. Setting it makes the type pooled: the type has no state and no actor keys, and many instances
   * run concurrently. This setting replaces `kind` and `durability`.
   */
  readonly pooled?: PoolSettings;
  /** How much state history to retain. Default: none. */
  readonly history?: HistorySettings;
  /** Stores a record of each turn: its action, caller, duration and error. Default: no records. */
  readonly callHistory?: CallHistorySettings;
  /**
   * Whether the type has a single actor ("named") or one actor per key ("keyed"). The default is "keyed", which nodes
   * report as "unnamed". The kind cannot change once the type is registered.
   */
  readonly kind?: Kind;
  /** How the state is stored. The default is "durable". The durability cannot change once the type is registered. */
  readonly durability?: Durability;
  /** How long an actor may be idle before it is deactivated. Default 60 s. */
  readonly idleTimeout?: Duration;
  /** How often a snapshot actor is saved. Default 10 s. */
  readonly snapshotInterval?: Duration;
  /** How long one turn may take. Default 30 s. */
  readonly turnTimeout?: Duration;
  /** How many calls may wait for one actor. Default 1,000. */
  readonly mailboxLimit?: number;
  /**
   * The number of shards that the type's actors are spread over. The number cannot change once the type is registered.
   * Default 64.
   */
  readonly shards?: number;
  /**
   * If true, each turn waits until the previous turn has committed. By default a turn may start earlier, and only its
   * reply and side effects wait for that commit.
   */
  readonly speculationOff?: boolean;
  /**
   * How long the results of calls are retained for deduplication, so that a retried call is applied once. The duration
   * must be between 10 minutes (the default) and 7 days.
   */
  readonly outcomes?: Duration;
  /**
   * If true, a top-level field that a stored JSON state lacks gets its value from the initial state, so that stored
   * actors behave like new ones. A turn may then not delete such a field.
   */
  readonly fillMissing?: boolean;
  /** The version of the state's format. Increase it when older states need to go through `migrate`. */
  readonly stateVersion?: number;
  /**
   * Converts a state from an older version, before any other code sees it. The function receives the stored value
   * (JSON, or the protobuf message) and the stored version, which is 0 for an unversioned state. Returns the state in
   * the current format. The result is stored by the next turn that changes the state.
   */
  readonly migrate?: (stored: any, fromVersion: number) => unknown;
  /**
   * Like `migrate`, but receives the stored bytes. Use it when a protobuf field has changed its type or number: parse
   * the bytes with the old message type, and return the new message. If both `migrate` and `migrateBytes` are set,
   * states that were stored as JSON go to `migrate`.
   */
  readonly migrateBytes?: (stored: Uint8Array, fromVersion: number) => unknown;
  /** The schemas that were passed to `defineActor`. */
  readonly schemas?: ActorSchemas;
  /**
   * The codec that converts the state to and from JSON. Required if the state contains a `Date`, `Map`, `Set`, bytes or
   * class instances. Only actors without protos use this setting.
   */
  readonly codec?: ValueCodec<any>;
  /** Settings of individual actions. */
  readonly perAction?: SettingsByAction<Names>;
}

/**
 * The definition of an action: its wire name and its codecs. `Arg` and `Reply` are the decoded types. `ArgInit` and
 * `ReplyInit` are the types that are accepted for encoding.
 */
export interface ActionDef<Arg = unknown, ArgInit = Arg, Reply = unknown, ReplyInit = Reply> {
  /** The name, exactly as on the wire. */
  readonly name: string;
  /** True if the action never changes state. */
  readonly readOnly: boolean;
  /** True if the action must not run on state that is not yet committed. */
  readonly speculationOff: boolean;
  /** True if the action returns a stream of `Reply` messages. */
  readonly streaming?: boolean;
  /** True for a query or log read, which any node serves without a host. */
  readonly query?: boolean;
  /** True if a call may wait for a long time, so that a client's later calls must not queue behind it. */
  readonly unordered?: boolean;
  /** The argument's codec. */
  readonly input: Codec<Arg, ArgInit>;
  /** The reply's codec. */
  readonly output: Codec<Reply, ReplyInit>;
  /** The action's own settings. The type's `perAction` settings override them. */
  readonly settings?: ActionSettings;
}

/** Marks an action definition as streaming. */
export interface Streaming {
  readonly streaming: true;
}

/** An action with any argument and reply types. */
export type AnyAction = ActionDef<any, any, any, any>;

/** The actions of a type, keyed by their TypeScript names. */
export type ActionMap = Readonly<Record<string, AnyAction>>;

/** The definition of an actor type: everything that a caller needs in order to call it. */
export interface ActorDef<Actions extends ActionMap = ActionMap> {
  /** The type's name. */
  readonly type: string;
  /** The type's actions, keyed by their TypeScript names. */
  readonly actions: Actions;
  /** The type's settings. */
  readonly settings?: ActorSettings;
  /** The type's protobuf service, if it has one. */
  readonly service?: DescService;
  /** The protobuf message type of the state. If unset, the state is JSON. */
  readonly state?: DescMessage;
  /** The comments from the type's proto file, keyed by full name, for reflection and OpenAPI. */
  readonly comments?: Readonly<Record<string, string>>;
}

/** The state type of an actor definition. */
export type StateOf<Def> = Def extends { readonly state: infer S extends DescMessage }
  ? MessageShape<S>
  : Def extends { readonly initial: () => infer State }
    ? State
    : unknown;

/** The settings type for an actor definition, with action names checked against it. */
export type SettingsFor<Def extends ActorDef> = Omit<ActorSettings<keyof Def["actions"] & string>, "schemas">;

/** The argument type that a caller passes to an action. */
export type ArgInitOf<A> = A extends ActionDef<infer _Arg, infer Init, infer _R, infer _RI> ? Init : never;
/** The reply type that a caller receives from an action. */
export type ReplyOf<A> = A extends ActionDef<infer _Arg, infer _Init, infer Reply, infer _RI> ? Reply : never;

/** The argument type that an action's implementation receives. */
export type ArgOf<A> = A extends ActionDef<infer Arg, infer _Init, infer _R, infer _RI> ? Arg : never;
/** The reply type that an action's implementation may return. */
export type ReplyInitOf<A> = A extends ActionDef<infer _Arg, infer _Init, infer _R, infer Init> ? Init : never;

/** Options of an action definition. */
export interface ActionMarks extends Pick<ActionSettings, "internal" | "retry" | "turnTimeout"> {
  /** True if the action never changes state. */
  readonly readOnly?: boolean;
  /** True if the action must not run on state that is not yet committed. */
  readonly speculationOff?: boolean;
}

/** An action whose argument and reply are protobuf messages. */
export type ProtobufAction<I extends DescMessage, O extends DescMessage> = ActionDef<
  MessageShape<I>,
  MessageInitShape<I>,
  MessageShape<O>,
  MessageInitShape<O>
>;

/** Describes an action whose argument and reply are protobuf messages. Generated code calls it. */
export function protobufAction<I extends DescMessage, O extends DescMessage>(
  name: string,
  input: I,
  output: O,
  marks: ActionMarks = {},
): ProtobufAction<I, O> {
  return {
    name,
    readOnly: marks.readOnly ?? false,
    speculationOff: marks.speculationOff ?? false,
    input: protobufCodec(input),
    output: protobufCodec(output),
    settings: marks,
  };
}

/** Describes an action that returns a stream of protobuf messages. Generated code calls it. */
export function protobufStreamingAction<I extends DescMessage, O extends DescMessage>(
  name: string,
  input: I,
  output: O,
  marks: ActionMarks = {},
): ProtobufAction<I, O> & Streaming {
  return { ...protobufAction(name, input, output, marks), streaming: true };
}

/** Describes a query whose request and reply are protobuf messages. Generated code calls it. */
export function protobufQuery<I extends DescMessage, O extends DescMessage>(name: string, input: I, output: O): ProtobufAction<I, O> {
  return { ...protobufAction(name, input, output, { readOnly: true }), query: true };
}

/**
 * Makes the codec option required if `T` contains a type that JSON cannot represent, such as `Date`. Protobuf messages
 * are exempt: they can have fields of such types, but those fields are usually unset.
 */
type CodecFor<Part extends "argument" | "reply", T> = [T extends Message ? never : NonJson<T>] extends [never]
  ? Pick<ActionSettings, Part>
  : { readonly [P in Part]: ValueCodec<T> };
type JsonMarks<Arg, Reply> = ActionMarks & CodecFor<"argument", Arg> & CodecFor<"reply", Reply>;
type MarksIfNeeded<Marks> = Record<never, never> extends Marks ? [marks?: Marks] : [marks: Marks];

/**
 * Describes a JSON action, for callers that do not have the actor's code. Types that JSON cannot represent need a
 * codec: `jsonAction<void, Date>("when", { reply: codecs.date })`.
 */
export function jsonAction<Arg = void, Reply = void>(
  name: string,
  ...rest: MarksIfNeeded<JsonMarks<Arg, Reply>>
): ActionDef<Arg, Arg, Reply, Reply> {
  const marks: ActionMarks & Pick<ActionSettings, "argument" | "reply"> = rest[0] ?? {};
  return {
    name,
    readOnly: marks.readOnly ?? false,
    speculationOff: marks.speculationOff ?? false,
    input: jsonCodec<Arg>("argument", marks.argument),
    output: jsonCodec<Reply>("reply", marks.reply),
    settings: marks,
  };
}

/** Describes an action that returns a stream of JSON messages, for callers that do not have the actor's code. */
export function jsonStreamingAction<Arg = void, Reply = unknown>(
  name: string,
  ...rest: MarksIfNeeded<JsonMarks<Arg, Reply>>
): ActionDef<Arg, Arg, Reply, Reply> & Streaming {
  return { ...jsonAction<Arg, Reply>(name, ...rest), streaming: true };
}
