/** The client's methods for queries, logs and resumable streams. */
import type { AnyAction, ArgInitOf, ReplyOf } from "../definition.js";
import type { ActorAddress, CallOptions, Invoked, Invoker } from "../invoker.js";
import type { FollowOptions, LogBounds, LogEntry, LogOptions, LogOwner, LogPage } from "../queries/log.js";
import { followLog, followLogPages, readLog } from "../queries/log.js";
import type { QueryOptions, SqlOptions } from "../queries/query.js";
import { Query } from "../queries/query.js";
import type { Page, Queried, QueryName, RowFor, RowOf, SqlPage } from "../queries/rows.js";
import type { StreamType } from "../streams/definition.js";
import type { FollowStreamOptions } from "../streams/follow.js";
import { followStream, stopStream } from "../streams/follow.js";
import type { StreamState } from "../streams/pages.js";

/**
 * Runs queries, and reads logs and streams. These calls need no host. A live result ends when you leave its loop or abort
 * its signal.
 */
export abstract class ClientQueries implements Invoker {
  abstract readonly system: string;

  abstract invoke<A extends AnyAction>(
    target: ActorAddress,
    action: A,
    argument: ArgInitOf<A>,
    options?: CallOptions,
  ): Promise<Invoked<ReplyOf<A>>>;

  /** Runs a declared query, and returns one page. Parameters can be JSON values, `Date`s and `bigint`s. */
  async query<Def extends Queried, Name extends QueryName<Def>, R = RowOf<Def, Name>>(
    def: Def,
    name: Name,
    parameters?: object,
    options?: QueryOptions<R>,
  ): Promise<Page<R>> {
    return Query.declared<R>(this, def, name, parameters, options).page();
  }

  /** Like `query`, but yields the rows of all pages. */
  queryAll<Def extends Queried, Name extends QueryName<Def>, R = RowOf<Def, Name>>(
    def: Def,
    name: Name,
    parameters?: object,
    options?: QueryOptions<R>,
  ): AsyncGenerator<R, void, undefined> {
    return Query.declared<R>(this, def, name, parameters, options).rows();
  }

  /** Like `query`, but yields the whole page again after each change or reconnection. Pages share unchanged rows. */
  watch<Def extends Queried, Name extends QueryName<Def>, R = RowOf<Def, Name>>(
    def: Def,
    name: Name,
    parameters?: object,
    options?: QueryOptions<R>,
  ): AsyncGenerator<Page<R>, void, undefined> {
    return Query.declared<R>(this, def, name, parameters, options).watch();
  }

  /** Runs an ad-hoc query, and returns one page. The caller needs the viewer role. */
  async sql<Text extends string, Def extends Queried = string, R = RowFor<Def, Text>>(
    text: Text,
    parameters?: object,
    options?: SqlOptions<Def, R>,
  ): Promise<SqlPage<R>> {
    return Query.adHoc<SqlPage<R>>(this, text, parameters, options).page();
  }

  /** Like `sql`, but yields the rows of all pages. */
  sqlAll<Text extends string, Def extends Queried = string, R = RowFor<Def, Text>>(
    text: Text,
    parameters?: object,
    options?: SqlOptions<Def, R>,
  ): AsyncGenerator<R, void, undefined> {
    return Query.adHoc<SqlPage<R>>(this, text, parameters, options).rows();
  }

  /** Like `watch`, for an ad-hoc query. */
  watchSql<Text extends string, Def extends Queried = string, R = RowFor<Def, Text>>(
    text: Text,
    parameters?: object,
    options?: SqlOptions<Def, R>,
  ): AsyncGenerator<SqlPage<R>, void, undefined> {
    return Query.adHoc<SqlPage<R>>(this, text, parameters, options).watch();
  }

  /** Reads one page of an actor's log: `client.readLog(client.ref(lot, "l1"), { newestFirst: true })`. */
  readLog<T = unknown>(actor: LogOwner, options: LogOptions<T> = {}): Promise<LogPage<T>> {
    return readLog(this, actor, options);
  }

  /** Yields each entry of an actor's log once, and waits for new entries. Resumes after a lost connection. */
  followLog<T = unknown>(actor: LogOwner, options: FollowOptions<T> = {}): AsyncGenerator<LogEntry<T>, void, undefined> {
    return followLog(this, actor, options);
  }

  /** Like `followLog`, but yields pages with `firstPosition` and `exists`. A change of either yields a page, which may be empty. */
  followLogPages<T = unknown>(actor: LogOwner, options: FollowOptions<T> = {}): AsyncGenerator<LogPage<T> & LogBounds, void, undefined> {
    return followLogPages(this, actor, options);
  }

  /** Yields the contents of a resumable stream, and again after each change, until it ends. Resumes after a lost connection. */
  followStream<Value>(type: StreamType<Value>, key: string, options: FollowStreamOptions = {}): AsyncGenerator<StreamState<Value>, void, undefined> {
    return followStream(this, type, key, options);
  }

  /** Like `followStream`, but waits for the stream's end and returns only the last state. */
  async readStream<Value>(type: StreamType<Value>, key: string, options: FollowStreamOptions = {}): Promise<StreamState<Value>> {
    let last: StreamState<Value> | undefined;
    for await (const state of followStream(this, type, key, options)) {
      last = state;
    }
    return last as StreamState<Value>;
  }

  /** Ends a resumable stream, and keeps its values. The writer learns of it with its next batch. */
  stopStream(type: StreamType, key: string, options: CallOptions = {}): Promise<void> {
    return stopStream(this, type, key, options);
  }
}
