/** React hooks for the browser client. They subscribe in effects, so server-side rendering opens no connection. */
"use client";

import type { ReactElement, ReactNode } from "react";
import { createContext, createElement, useCallback, useContext, useEffect, useMemo, useRef, useState, useSyncExternalStore } from "react";

import { CallboardError, localError } from "../browser/errors.js";
import type * as T from "../browser/index.js";
import { stringify } from "../browser/json.js";

const LOG_ENTRIES_DEFAULT = 100;
const IDLE: T.ConnectionStatus = { state: "idle" };
const NO_LIST: Omit<T.LiveList<never>, "error"> = { rows: [], nextCursor: null, hasMore: false, loadingMore: false, partial: false };
const NO_STREAM: T.StreamState<never> = { values: [], text: "", status: "absent", done: false, failure: undefined, position: 0, events: [] };
const ClientContext = createContext<T.Client | undefined>(undefined);

/** The state of a subscription. `data` keeps its value during a reconnection, and is cleared by an error. */
export interface Live<Data> {
  readonly data: Data | undefined;
  readonly error: T.CallboardError | undefined;
  /** True until the first result or error. */
  readonly loading: boolean;
}

/** The result of `useLiveList`. An error of `loadMore` keeps the rows, and any other error clears them. */
export interface LiveListResult<Row> extends T.LiveList<Row>, Pick<T.ListHandle, "loadMore"> {
  /** True until the first result or error. */
  readonly loading: boolean;
}

/** The result of `useLog`. */
export interface LiveLog<Value> extends Live<readonly T.LogEntry<Value>[]> {
  /** False if the actor was deleted or has not been created. Undefined without data, and with a node before release 0.2.0. */
  readonly exists: boolean | undefined;
}

/** The result of `useStream`. An `error` ends the subscription and clears the values. */
export interface LiveStream<Value> extends Omit<T.StreamState<Value>, "events">, Omit<Live<never>, "data"> {
  /** Stops the stream for all readers and for its writer. It can be an event handler. */
  readonly stop: () => Promise<void>;
}

/** The options of all subscription hooks. */
export interface HookOptions {
  /** False turns the subscription off. */
  readonly enabled?: boolean;
}

/** The result of `useCall`. `data`, `error` and `pending` describe the latest call. */
export interface Call<Argument, Reply> {
  /** Makes the call. The promise may be ignored, because a failure also sets `error`. */
  readonly call: (argument: Argument, options?: T.CallOptions) => Promise<Reply>;
  readonly data?: Reply;
  readonly error?: T.CallboardError | TypeError;
  readonly pending: boolean;
}

/** Makes a client available to the hooks. The provider does not close the client. */
export function CallboardProvider({ client, children }: { client: T.Client; children?: ReactNode }): ReactElement {
  return createElement(ClientContext.Provider, { value: client }, children);
}

/** Returns the client of the nearest provider. */
export function useClient(): T.Client {
  const client = useContext(ClientContext);
  if (client === undefined) {
    throw new Error("Callboard's hooks need a <CallboardProvider client={...}> above the component.");
  }
  return client;
}

/** Returns the status of the connection. */
export function useConnectionStatus(): T.ConnectionStatus {
  const client = useClient();
  const subscribe = useCallback((listener: () => void) => client.onStatus(listener), [client]);
  return useSyncExternalStore(subscribe, () => client.status, () => IDLE);
}

/** Returns one page of a declared query, and keeps it up to date. Parameters are compared by value. */
export function useLiveQuery<Row = unknown, Reply = T.Page<Row>>(
  type: string,
  name: string,
  parameters: object = {},
  { enabled, cursor, pageSize, listSize }: T.PageOptions & HookOptions = {},
): Live<Reply> {
  return useSubscription<Reply>([type, name, parameters, cursor, pageSize, listSize], enabled, (client, show, onError) =>
    client.watch<Row, Reply>(type, name, parameters, show, { cursor, pageSize, listSize, onError }),
  );
}

/** Returns the first rows of a declared query, and keeps them up to date. Other parameters or options start a new list. */
export function useLiveList<Row = unknown>(
  type: string,
  name: string,
  parameters: object = {},
  { enabled, cursor, pageSize }: T.ListOptions & HookOptions = {},
): LiveListResult<Row> {
  const handle = useRef<T.ListHandle | undefined>(undefined);
  const live = useSubscription<T.LiveList<Row>>([type, name, parameters, cursor, pageSize], enabled, (client, show, onError) => {
    handle.current = client.watchList<Row>(type, name, parameters, show, { cursor, pageSize, onError });
    return handle.current.unsubscribe;
  });
  const loadMore = useCallback((count?: number | object) => handle.current?.loadMore(count), []);
  return useMemo(() => ({ ...NO_LIST, error: live.error, ...live.data, loading: live.loading, loadMore }), [live, loadMore]);
}

/**
 * Returns the newest entries of an actor's log, oldest first. `last` limits their number, and is 100 by default. Deleted
 * and expired entries disappear.
 */
export function useLog<Value = unknown>(
  actor: T.ActorAddress,
  { enabled, after, last = LOG_ENTRIES_DEFAULT }: Omit<T.FollowLogOptions, "onError" | "onDeleted"> & HookOptions = {},
): LiveLog<Value> {
  type Entries = readonly T.LogEntry<Value>[];
  type Log = { entries: Entries; exists: boolean | undefined };
  const live = useSubscription<Log>([actor.type, actor.key, after, String(last)], enabled, (client, show, onError) => {
    let retained: Entries = [];
    let exists: boolean | undefined;
    const onDeleted = (bounds: T.LogBounds): void => {
      retained = retained.filter(({ position }) => position >= bounds.firstPosition);
      exists = bounds.exists;
    };
    const append = (entries: Entries): void => {
      retained = [...retained, ...entries].slice(Math.max(retained.length + entries.length - last, 0));
      show({ entries: [...retained], exists });
    };
    return client.followLog(actor, append, { after, last, onDeleted, onError });
  });
  return useMemo(() => ({ ...live, data: live.data?.entries, exists: live.data?.exists }), [live]);
}

/** Returns the contents of a resumable stream, and keeps them up to date. Unmounting does not stop the stream. */
export function useStream<Value = unknown>(
  { type, key }: T.ActorAddress,
  { enabled, after }: Omit<T.FollowStreamOptions, "onError"> & HookOptions = {},
): LiveStream<Value> {
  const client = useClient();
  const stream = useMemo(() => ({ type, ...(key !== undefined && { key }) }), [type, key]);
  const stop = useCallback(() => client.stopStream(stream), [client, stream]);
  const live = useSubscription<T.StreamState<Value>>([type, key, after], enabled, (_, show, onError) =>
    client.followStream(stream, show, { after, onError }),
  );
  return useMemo(() => {
    const { events: _, ...state } = live.data ?? NO_STREAM;
    return { ...state, error: live.error, loading: live.loading, stop };
  }, [live, stop]);
}

/** Returns the latest message of a channel. React may skip renders, so use `onMessage` to see every message. */
export function useChannel<Message = unknown>(
  channel: string,
  options: Omit<T.ChannelOptions, "onError"> & HookOptions & { readonly onMessage?: (message: Message) => void } = {},
): Live<Message> {
  const callbacks = useRef(options);
  useEffect(() => {
    callbacks.current = options;
  });
  return useSubscription<Message>([channel], options.enabled, (client, show, onError) => {
    let latest: Message | undefined;
    const onMessage = (message: Message): void => {
      latest = message;
      show(message);
      callbacks.current.onMessage?.(message);
    };
    const onSubscribed = (): void => {
      show(latest);
      callbacks.current.onSubscribed?.();
    };
    return client.subscribe(channel, onMessage, { onSubscribed, onError, onMissed: (count) => callbacks.current.onMissed?.(count) });
  });
}

/** Returns a function that calls an action, and the state of its latest call. Unmounting does not cancel a call. */
export function useCall<Argument = void, Reply = unknown>(actor: T.ActorAddress, action: string): Call<Argument, Reply> {
  type State = Call<Argument, Reply>;
  const client = useClient();
  const [state, setState] = useState<State>();
  const call: State["call"] = useCallback(
    (argument, options) => {
      const started: State = { call, pending: true };
      const settle = (result: Partial<State>): void =>
        setState((latest) => (latest === started ? { call, pending: false, ...result } : latest));
      const reply = client.call<Reply>(actor, action, argument, options);
      setState(started);
      reply.then(
        (data) => settle({ data }),
        (error: T.CallboardError) => settle({ error }),
      );
      return reply;
    },
    [client, actor.type, actor.key, action],
  );
  return state?.call === call ? state : { call, pending: false };
}

type Start<Data> = (client: T.Client, show: (data?: Data) => void, onError: (error: T.CallboardError) => void) => T.Unsubscribe;

/** Runs `start` whenever the client or the value of `inputs` changes. */
function useSubscription<Data>(inputs: unknown[], enabled = true, start: Start<Data>): Live<Data> {
  const client = useClient();
  const { key, problem } = enabled ? keyOf(inputs) : {};
  // `initial` also identifies the subscription, so that no render shows the data of earlier inputs or another user.
  const initial = useMemo(() => {
    const error = problem === undefined ? undefined : new CallboardError(localError("INVALID_ARGUMENT", problem));
    return { data: undefined, error, loading: key !== undefined };
  }, [client, key, problem]);
  const [state, setState] = useState<{ initial: object; live: Live<Data> }>();
  useEffect(() => {
    const set = (data?: Data, error?: T.CallboardError): void => setState({ initial, live: { data, error, loading: false } });
    return initial.loading ? start(client, set, (error) => set(undefined, error)) : undefined;
  }, [initial]);
  return state?.initial === initial ? state.live : initial;
}

/** Encodes the inputs. An empty form field can give `NaN`, which must not throw while the component renders. */
function keyOf(inputs: unknown[]): { key?: string; problem?: string } {
  try {
    return { key: stringify(inputs) };
  } catch (error) {
    return { problem: (error as Error).message };
  }
}
