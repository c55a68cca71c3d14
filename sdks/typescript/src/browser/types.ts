/** The options and results of the browser client. */
import type { ActorDef, AnyAction, ArgInitOf, ReplyOf, Streaming } from "../definition.js";
import type { Duration } from "../duration.js";
import type { WorkflowRun } from "../workflow/run.js";
import type { CallboardError } from "./errors.js";

/** The part of `WebSocket` that the client uses. */
export interface WebSocketLike {
  send(text: string): void;
  close(): void;
  addEventListener(type: "open" | "close" | "error", listener: () => void): void;
  addEventListener(type: "message", listener: (event: { data: unknown }) => void): void;
}

/** The options of `connect`. */
export interface ConnectOptions {
  /** The node's URL, such as `https://actors.example`, or a path on the page's own origin. */
  readonly server: string;
  /** The system. The default is `default`. */
  readonly system?: string;
  /**
   * The user's token, or a function that is called for each connection. `refresh` is true if the previous token has
   * expired or was rejected, so the function must not return a cached one.
   */
  readonly token?: string | ((context: { refresh: boolean }) => string | undefined | Promise<string | undefined>);
  /** The interval between pings, which is also the time that the node has to respond. The default is 15 s. */
  readonly heartbeat?: Duration;
  /** The WebSocket class, for runtimes without a global one. */
  readonly WebSocket?: new (url: string) => WebSocketLike;
}

/** The status of a client's connection. */
export interface ConnectionStatus {
  /** `idle` lasts until the first request. `failed` means that the node rejected the credentials. */
  readonly state: "idle" | "connecting" | "open" | "reconnecting" | "failed" | "closed";
  /** The reason why the last connection ended. */
  readonly error?: CallboardError;
}

/** An actor. Named actors and pools have no key. */
export interface ActorAddress {
  readonly type: string;
  readonly key?: string;
}

/** The options of any request that has one result. */
export interface RequestOptions {
  /** The time limit, including reconnections and retries. The default is 30 s. */
  readonly timeout?: Duration;
  /** Cancels the request. An action that has started may still be applied. */
  readonly signal?: AbortSignal;
}

/** The options of a call or a publication. */
export interface CallOptions extends RequestOptions {
  /** The request id. The default is random. */
  readonly idempotencyKey?: string;
  /** Entries for the action's `ctx.metadata`. */
  readonly metadata?: Readonly<Record<string, string>>;
  /** Receives the reply metadata, if the action sets any. */
  readonly onMetadata?: (metadata: Readonly<Record<string, string>>) => void;
}

/** The non-streaming actions of a JSON actor, as methods. */
export type ActorRef<Def extends ActorDef> = {
  readonly [Name in keyof Def["actions"] as Def["actions"][Name] extends Streaming ? never : Name]: (
    argument: ArgInitOf<Def["actions"][Name]>,
    options?: CallOptions,
  ) => Promise<ReplyOf<Def["actions"][Name]>>;
};

/** The part of a workflow's definition that has the types of its values. */
export interface WorkflowTypes {
  readonly actions: { readonly run: AnyAction };
  readonly signalValues?: Readonly<Record<string, unknown>>;
}

/** The handle for a run of a JSON workflow. */
export type RunOf<Def extends WorkflowTypes> = WorkflowRun<
  ArgInitOf<Def["actions"]["run"]>,
  ReplyOf<Def["actions"]["run"]>,
  NonNullable<Def["signalValues"]>,
  CallOptions
>;

/** Selects a page of a query. */
export interface PageOptions {
  /** The `nextCursor` of the previous page. */
  readonly cursor?: string | undefined;
  /** The maximum number of rows, up to 1,000. */
  readonly pageSize?: number | undefined;
  /** Instead of `pageSize`: the number of rows to read from one snapshot, up to 20,000. */
  readonly listSize?: number | undefined;
}

/** The options of a live list. */
export interface ListOptions {
  /** Starts the list at the `nextCursor` of a page or of another list. */
  readonly cursor?: string | undefined;
  /** The number of rows at the start, and the number that `loadMore` adds. The default is 100. */
  readonly pageSize?: number | undefined;
}

/** The state of a live list. Its rows come from one snapshot. */
export interface LiveList<Row> extends Page<Row> {
  /** True if more rows follow. */
  readonly hasMore: boolean;
  /** True from a call of `loadMore` until its rows or its error arrive. */
  readonly loadingMore: boolean;
  /** The reason why the last `loadMore` failed. The rows are still live. */
  readonly error: CallboardError | undefined;
}

/** Controls a live list. The functions can be passed on without their object. */
export interface ListHandle {
  /**
   * Extends the list by `count` rows, or by `pageSize` if the argument is not a positive number, such as an event.
   * Does nothing while rows are loading, or if no more rows follow.
   */
  readonly loadMore: (count?: number | object) => void;
  readonly unsubscribe: Unsubscribe;
}

/** The options of an ad-hoc query. */
export interface SqlOptions extends PageOptions, RequestOptions {
  /** Allows a query that no index supports. */
  readonly allowScan?: boolean;
  /** The number of actors that the query may read. */
  readonly scanBudget?: number;
}

/** One page of a query's result. */
export interface Page<Row> {
  readonly rows: readonly Row[];
  /** The cursor of the next page, or null on the last page. */
  readonly nextCursor: string | null;
  /** True if the scan budget ended the page early, or a projection may differ from its sources. */
  readonly partial: boolean;
}

/** A row of `SELECT *`. */
export interface StateRow<State> {
  readonly key: string;
  readonly state: State | null;
  readonly tags: Readonly<Record<string, string>>;
  readonly stateVersion?: number;
}

/** An entry of an actor's log. An entry that is not JSON also has `contentType`, `typeUrl` and `data` (base64). */
export interface LogEntry<Value> {
  readonly position: number;
  /** The time of the append, in RFC 3339 format. */
  readonly time: string;
  readonly value: Value;
  readonly contentType?: string;
  readonly typeUrl?: string;
  readonly data?: string;
}

/** Tells which entries of a log have been deleted. */
export interface LogBounds {
  /** All entries before this position have been deleted or have expired. */
  readonly firstPosition: number;
  /** False if the actor was deleted or has not been created. */
  readonly exists: boolean;
}

/** One page of a log. It has the bounds if it was read with `deletions`. */
export interface LogPage<Value> extends Partial<LogBounds> {
  readonly entries: readonly LogEntry<Value>[];
  readonly more: boolean;
}

/** Selects a page of a log. Both positions are exclusive. */
export interface ReadLogOptions extends RequestOptions {
  readonly after?: number;
  readonly before?: number;
  readonly limit?: number;
  readonly newestFirst?: boolean;
  /** Adds `firstPosition` and `exists` to the page. */
  readonly deletions?: boolean;
}

/** The options of any subscription. */
export interface SubscriptionOptions {
  /** Receives the error that ends the subscription. Without this callback, the error is reported as uncaught. */
  readonly onError?: (error: CallboardError) => void;
}

/** The options of a channel subscription. */
export interface ChannelOptions extends SubscriptionOptions {
  /** Called when the subscription becomes active, also after each reconnection. */
  readonly onSubscribed?: () => void;
  /** Called with the number of lost messages, or 0 if the number is unknown. */
  readonly onMissed?: (count: number) => void;
}

/** The options of a followed log. */
export interface FollowLogOptions extends SubscriptionOptions {
  /** Starts after this position. The default is the beginning of the log. */
  readonly after?: number | undefined;
  /** Starts with at most this number of existing entries. */
  readonly last?: number | undefined;
  /**
   * Receives the log's bounds at the start, and whenever they change. A call of `onEntries` follows each time.
   * Nodes before release 0.2.0 send no bounds.
   */
  readonly onDeleted?: ((bounds: LogBounds) => void) | undefined;
}

/** The options of a followed stream. */
export interface FollowStreamOptions extends SubscriptionOptions {
  /** Starts after this position. The states then have only the later values. */
  readonly after?: number | undefined;
}

/** Ends a subscription. */
export type Unsubscribe = () => void;
