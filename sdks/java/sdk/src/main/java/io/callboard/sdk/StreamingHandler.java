package io.callboard.sdk;

/**
 * The implementation of a streaming action. The turn commits when the handler returns.
 *
 * @param <C> the type of the context: {@link Context}, or {@link ReadContext} for a read-only action
 * @param <I> the type of the argument
 * @param <O> the type of the messages
 */
@FunctionalInterface
public interface StreamingHandler<C, I, O> {
  /**
   * Runs the action.
   *
   * @param context the context of the turn
   * @param argument the argument; null if there is none
   * @param emitter sends the messages
   * @throws Exception if the action fails
   */
  void handle(C context, I argument, Emitter<O> emitter) throws Exception;

  /**
   * A streaming handler that is a method of an actor class.
   *
   * @param <A> the actor class
   * @param <C> the type of the context
   * @param <I> the type of the argument
   * @param <O> the type of the messages
   */
  @FunctionalInterface
  interface Of<A, C, I, O> {
    /**
     * Runs the action.
     *
     * @param actor the actor object
     * @param context the context of the turn
     * @param argument the argument
     * @param emitter sends the messages
     * @throws Exception if the action fails
     */
    void handle(A actor, C context, I argument, Emitter<O> emitter) throws Exception;
  }
}
