package io.callboard.sdk;

/**
 * Runs a streaming action. Its turn commits when it returns.
 *
 * @param <C> {@link Context}, or {@link ReadContext} if it only reads
 * @param <I> the type of the argument
 * @param <O> the type of the messages
 */
@FunctionalInterface
public interface StreamingHandler<C, I, O> {
  /**
   * Runs the action.
   *
   * @param context the turn
   * @param argument the argument; null if there is none
   * @param emitter takes the messages
   * @throws Exception if the action fails
   */
  void handle(C context, I argument, Emitter<O> emitter) throws Exception;

  /**
   * The same as a method of an actor's class.
   *
   * @param <A> the class
   * @param <C> the type of the context
   * @param <I> the type of the argument
   * @param <O> the type of the messages
   */
  @FunctionalInterface
  interface Of<A, C, I, O> {
    /**
     * Runs the action.
     *
     * @param actor the object that runs it
     * @param context the turn
     * @param argument the argument
     * @param emitter takes the messages
     * @throws Exception if the action fails
     */
    void handle(A actor, C context, I argument, Emitter<O> emitter) throws Exception;
  }
}
