package io.callboard.sdk;

import java.util.concurrent.CompletableFuture;

/**
 * An object that can call actors: a {@link Client}, the context of a turn, or a test kit. Generated clients accept any
 * of them.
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
}
