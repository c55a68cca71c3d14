package io.callboard.sdk;

import com.fasterxml.jackson.databind.JsonNode;
import io.callboard.sdk.internal.JsonMessages;
import io.callboard.sdk.internal.Pages;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import java.util.stream.Stream;

/**
 * An object that can call and query actors: a {@link Client}, the context of a turn, or a test kit. Generated clients
 * accept any of them.
 */
public interface Caller {
  /**
   * Calls an action asynchronously.
   *
   * @param target the actor to call
   * @param action the action to call
   * @param argument the argument of the action
   * @param options the call options
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   * @return a future that completes with the reply, or fails with a {@link CallException}
   */
  <I, O> CompletableFuture<O> callAsync(ActorId target, Action<I, O> action, I argument, CallOptions options);

  /**
   * Calls an action asynchronously with default options.
   *
   * @param target the actor to call
   * @param action the action to call
   * @param argument the argument of the action
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   * @return a future that completes with the reply, or fails with a {@link CallException}
   */
  default <I, O> CompletableFuture<O> callAsync(ActorId target, Action<I, O> action, I argument) {
    return callAsync(target, action, argument, CallOptions.DEFAULT);
  }

  /**
   * Calls an action and waits for its reply.
   *
   * @param target the actor to call
   * @param action the action to call
   * @param argument the argument of the action
   * @param options the call options
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   * @return the reply
   * @throws CallException if the call fails
   */
  <I, O> O call(ActorId target, Action<I, O> action, I argument, CallOptions options);

  /**
   * Calls an action with default options and waits for its reply.
   *
   * @param target the actor to call
   * @param action the action to call
   * @param argument the argument of the action
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   * @return the reply
   * @throws CallException if the call fails
   */
  default <I, O> O call(ActorId target, Action<I, O> action, I argument) {
    return call(target, action, argument, CallOptions.DEFAULT);
  }

  /**
   * Calls a streaming action. Supported by clients and test kits, but not by the context of a turn.
   *
   * @param target the actor to call
   * @param action the action to call
   * @param argument the argument of the action
   * @param options the call options
   * @param <I> the type of the argument
   * @param <O> the type of the messages
   * @return the stream of messages, which the caller must close
   */
  default <I, O> ActionStream<O> stream(ActorId target, Action<I, O> action, I argument, CallOptions options) {
    throw new UnsupportedOperationException(action.name() + " is a streaming action, and a turn cannot read a stream; use tell, or call it from a client");
  }

  /**
   * Calls a streaming action with default options.
   *
   * @param target the actor to call
   * @param action the action to call
   * @param argument the argument of the action
   * @param <I> the type of the argument
   * @param <O> the type of the messages
   * @return the stream of messages, which the caller must close
   */
  default <I, O> ActionStream<O> stream(ActorId target, Action<I, O> action, I argument) {
    return stream(target, action, argument, CallOptions.DEFAULT);
  }

  // === queries ===

  /**
   * Returns the first page of a query. The page includes every acknowledged write, but not the running turn's changes.
   *
   * @param query the query
   * @param parameters the parameters; null if there are none
   * @param <P> the type of the parameters
   * @param <R> the type of the rows
   * @return the page
   */
  default <P, R> Page<R> query(Query<P, R> query, P parameters) {
    return query(query, parameters, QueryOptions.DEFAULT);
  }

  /**
   * Returns one page of a query.
   *
   * @param query the query
   * @param parameters the parameters; null if there are none
   * @param options the page to select, and other options
   * @param <P> the type of the parameters
   * @param <R> the type of the rows
   * @return the page
   */
  default <P, R> Page<R> query(Query<P, R> query, P parameters, QueryOptions options) {
    return callQuery(query.target(), query.newAction(), query.argument(parameters, options), options.call());
  }

  /**
   * Runs a query asynchronously.
   *
   * @param query the query
   * @param parameters the parameters; null if there are none
   * @param options the page to select, and other options
   * @param <P> the type of the parameters
   * @param <R> the type of the rows
   * @return a future for one page
   */
  default <P, R> CompletableFuture<Page<R>> queryAsync(Query<P, R> query, P parameters, QueryOptions options) {
    return callQueryAsync(query.target(), query.newAction(), query.argument(parameters, options), options.call());
  }

  /**
   * Returns the rows of all pages, with default options.
   *
   * @param query the query
   * @param parameters the parameters; null if there are none
   * @param <P> the type of the parameters
   * @param <R> the type of the rows
   * @return the rows
   */
  default <P, R> Stream<R> queryAll(Query<P, R> query, P parameters) {
    return queryAll(query, parameters, QueryOptions.DEFAULT);
  }

  /**
   * Returns the rows of all pages. Later pages are read when they are needed, so the pages are not one snapshot.
   *
   * @param query the query
   * @param parameters the parameters; null if there are none
   * @param options the page to select, and other options
   * @param <P> the type of the parameters
   * @param <R> the type of the rows
   * @return the rows
   */
  default <P, R> Stream<R> queryAll(Query<P, R> query, P parameters, QueryOptions options) {
    return Pages.stream(
        options.cursor(),
        cursor -> {
          Page<R> page = query(query, parameters, options.withCursor(cursor));
          return new Pages.Page<>(page.rows(), page.nextCursor().orElse(null));
        });
  }

  /**
   * Runs an ad-hoc query, which needs the viewer role. For typed rows, use {@link Query#sql}.
   *
   * @param text the query's text, with {@code FROM}
   * @param parameters the parameters by name
   * @param options the page to select, and other options
   * @return the page
   */
  default Page<JsonNode> sql(String text, Map<String, ?> parameters, QueryOptions options) {
    return query(Query.sql("", text, JsonMessages.TREE), parameters, options);
  }

  /**
   * Starts a live query on the first page; see {@link #watch(Query, Object, QueryOptions)}.
   *
   * @param query the query
   * @param parameters the parameters; null if there are none
   * @param <P> the type of the parameters
   * @param <R> the type of the rows
   * @return the stream, which the caller must close
   */
  default <P, R> ActionStream<Page<R>> watch(Query<P, R> query, P parameters) {
    return watch(query, parameters, QueryOptions.DEFAULT);
  }

  /**
   * Starts a live query, which returns one page, and the whole page again after it changes. The stream reconnects, and
   * the timeout applies only to its first page. Only a {@link Client} supports this.
   *
   * @param query the query
   * @param parameters the parameters; null if there are none
   * @param options the page to select, and other options
   * @param <P> the type of the parameters
   * @param <R> the type of the rows
   * @return the stream, which the caller must close
   */
  default <P, R> ActionStream<Page<R>> watch(Query<P, R> query, P parameters, QueryOptions options) {
    JsonNode argument = query.argument(parameters, options);
    return streamQuery(query.target(), query.newAction(), () -> argument, options.call());
  }

  // === logs ===

  /**
   * Reads one page of an actor's log.
   *
   * @param actor the actor
   * @param type the class of the entries, which may be a protobuf message
   * @param range the entries to read
   * @param <T> the type of the entries
   * @return the page
   */
  default <T> LogPage<T> readLog(ActorId actor, Class<T> type, LogRange range) {
    return readLog(actor, Codecs.of(type), range, CallOptions.DEFAULT);
  }

  /**
   * Reads one page of an actor's log, with a custom codec.
   *
   * @param actor the actor
   * @param codec the codec for the entries
   * @param range the entries to read
   * @param options the call options
   * @param <T> the type of the entries
   * @return the page
   */
  default <T> LogPage<T> readLog(ActorId actor, Codec<T> codec, LogRange range, CallOptions options) {
    return new LogReader<>(this, actor, codec).read(range, options);
  }

  /**
   * Streams the existing and future entries of an actor's log. After a broken connection, the stream resumes without
   * gaps or duplicates. Only a {@link Client} supports this.
   *
   * @param actor the actor
   * @param type the class of the entries, which may be a protobuf message
   * @param after the position after which to start; 0 for the oldest entry
   * @param <T> the type of the entries
   * @return the stream, which the caller must close
   */
  default <T> ActionStream<LogEntry<T>> followLog(ActorId actor, Class<T> type, long after) {
    return followLog(actor, Codecs.of(type), after, CallOptions.DEFAULT);
  }

  /**
   * Follows an actor's log with a custom codec; see {@link #followLog(ActorId, Class, long)}.
   *
   * @param actor the actor
   * @param codec the codec for the entries
   * @param after the position after which to start; 0 for the oldest entry
   * @param options the call options; the timeout applies only until a node has accepted the stream
   * @param <T> the type of the entries
   * @return the stream, which the caller must close
   */
  default <T> ActionStream<LogEntry<T>> followLog(ActorId actor, Codec<T> codec, long after, CallOptions options) {
    return new LogReader<>(this, actor, codec).follow(after, options);
  }

  /**
   * Like {@link #followLog(ActorId, Class, long)}, but streams pages with their {@link LogPage#bounds}. Each change of
   * the bounds causes a page, which may be empty.
   *
   * @param actor the actor
   * @param type the class of the entries, which may be a protobuf message
   * @param after the position after which to start; 0 for the oldest entry
   * @param <T> the type of the entries
   * @return the stream, which the caller must close
   */
  default <T> ActionStream<LogPage<T>> followLogPages(ActorId actor, Class<T> type, long after) {
    return followLogPages(actor, Codecs.of(type), after, CallOptions.DEFAULT);
  }

  /**
   * Follows the pages of a log with a custom codec; see {@link #followLogPages(ActorId, Class, long)}.
   *
   * @param actor the actor
   * @param codec the codec for the entries
   * @param after the position after which to start; 0 for the oldest entry
   * @param options the call options; the timeout applies only until a node has accepted the stream
   * @param <T> the type of the entries
   * @return the stream, which the caller must close
   */
  default <T> ActionStream<LogPage<T>> followLogPages(ActorId actor, Codec<T> codec, long after, CallOptions options) {
    return new LogReader<>(this, actor, codec).followPages(after, options);
  }

  // === for generated code and the methods above ===

  /**
   * Sends a query or a log read. Unlike a call, it is neither routed nor ordered with an actor's calls.
   *
   * @param target the type with an empty key, or the actor whose log is read
   * @param query the query's name and codecs
   * @param argument the request
   * @param options the call options
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   * @return the reply
   */
  default <I, O> O callQuery(ActorId target, Action<I, O> query, I argument, CallOptions options) {
    return call(target, query, argument, options);
  }

  /**
   * Sends a query or a log read asynchronously.
   *
   * @param target the type with an empty key, or the actor whose log is read
   * @param query the query's name and codecs
   * @param argument the request
   * @param options the call options
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   * @return a future for the reply
   */
  default <I, O> CompletableFuture<O> callQueryAsync(ActorId target, Action<I, O> query, I argument, CallOptions options) {
    return callAsync(target, query, argument, options);
  }

  /**
   * Opens a live stream that reconnects.
   *
   * @param target the type with an empty key, or the actor whose log is read
   * @param query the query's name and codecs
   * @param argument returns the request for each subscription
   * @param options the call options
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   * @return the stream, which the caller must close
   */
  default <I, O> ActionStream<O> streamQuery(ActorId target, Action<I, O> query, Supplier<I> argument, CallOptions options) {
    throw new UnsupportedOperationException("live queries and followed logs need a Client that is connected to a real node");
  }
}
