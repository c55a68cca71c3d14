package io.callboard.sdk.testkit;

/**
 * A test double for an action of another actor type.
 *
 * @param <I> the type of the argument
 * @param <O> the type of the reply
 */
@FunctionalInterface
public interface Stub<I, O> {
  /**
   * Handles a call.
   *
   * @param key the key of the actor that is called
   * @param argument the argument
   * @return the reply
   * @throws Exception to fail the call; throw an ActorError to simulate an application error
   */
  O answer(String key, I argument) throws Exception;
}
