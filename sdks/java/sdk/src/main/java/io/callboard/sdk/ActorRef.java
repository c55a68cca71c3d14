package io.callboard.sdk;

import java.util.Objects;

/** A reference through which an actor is called. Generated subclasses add a method for each action. */
public abstract class ActorRef {
  private final Caller caller;
  private final ActorId id;

  /**
   * Creates a reference. Used by generated code.
   *
   * @param caller the client, context or test kit that makes the calls
   * @param id the actor to call
   */
  protected ActorRef(Caller caller, ActorId id) {
    this.caller = Objects.requireNonNull(caller, "caller");
    this.id = Objects.requireNonNull(id, "id");
  }

  /**
   * Returns the id of the actor.
   *
   * @return the id
   */
  public final ActorId id() {
    return id;
  }

  /**
   * Binds an action to this actor, to describe a call that is made later.
   *
   * @param action the action, a constant from the type's generated definition class
   * @param <I> the type of the argument
   * @param <O> the type of the reply
   * @return the bound action
   */
  public final <I, O> ActorAction<I, O> action(Action<I, O> action) {
    return id.action(action);
  }

  /**
   * Returns the caller that this reference uses.
   *
   * @return the client, context or test kit that the reference was created with
   */
  protected final Caller caller() {
    return caller;
  }

  /** Returns the actor's id as a string. */
  @Override
  public String toString() {
    return id.toString();
  }
}
