package io.callboard.sdk;

import java.util.Objects;
import java.util.concurrent.CompletionStage;

/**
 * The result of an action: a value, a future value, or a delegation to another actor. Create one with
 * {@link ReadContext#reply(Object)}, {@link Context#pipe} or {@link Context#forward}.
 *
 * @param <T> the type of the value
 */
public final class Reply<T> {
  private final T value;
  private final CompletionStage<? extends T> stage;
  private final Next<T> next;

  private Reply(T value, CompletionStage<? extends T> stage, Next<T> next) {
    this.value = value;
    this.stage = stage;
    this.next = next;
  }

  /**
   * A delegation of the reply to another actor.
   *
   * @param call the call to the next actor
   * @param forwards true if the next actor receives the turn's original argument instead of the argument in
   *     {@code call}
   * @param <T> the type of the reply
   */
  public record Next<T>(ActorCall<?, T> call, boolean forwards) {}

  /**
   * Creates a reply with a value.
   *
   * @param value the value; null if the action returns nothing
   * @param <T> the type of the reply
   * @return the reply
   */
  public static <T> Reply<T> of(T value) {
    return new Reply<>(value, null, null);
  }

  /**
   * Creates a reply that is sent when a stage completes. Until the stage completes, the turn keeps running and its
   * context stays valid.
   *
   * @param stage completes with the value of the reply, or with the error that fails the turn
   * @param <T> the type of the reply
   * @return the reply
   */
  public static <T> Reply<T> later(CompletionStage<? extends T> stage) {
    return new Reply<>(null, Objects.requireNonNull(stage, "stage"), null);
  }

  /**
   * Delegates the reply to another actor, which is called with the given argument. Equivalent to {@link Context#pipe}.
   *
   * @param call the call to the next actor
   * @param <T> the type of the reply
   * @return the reply
   */
  public static <T> Reply<T> pipe(ActorCall<?, T> call) {
    if (!call.metadata().isEmpty()) {
      throw new IllegalArgumentException("a piped call cannot have its own metadata; it inherits the metadata of the turn");
    }
    return new Reply<>(null, null, new Next<>(call, false));
  }

  /**
   * Delegates the reply to another actor, which is called with the turn's original argument. Equivalent to
   * {@link Context#forward}.
   *
   * @param action the next actor's action
   * @param <T> the type of the reply
   * @return the reply
   */
  public static <T> Reply<T> forward(ActorAction<?, T> action) {
    return new Reply<>(null, null, new Next<>(action.with(null), true));
  }

  /**
   * Returns the delegation to another actor.
   *
   * @return the delegation, or null if this actor replies itself
   */
  public Next<T> next() {
    return next;
  }

  /**
   * Returns the value. Only meaningful if {@link #stage()} and {@link #next()} are null.
   *
   * @return the value
   */
  public T value() {
    return value;
  }

  /**
   * Returns the stage that completes with the value.
   *
   * @return the stage, or null if the reply is not asynchronous
   */
  public CompletionStage<? extends T> stage() {
    return stage;
  }
}
