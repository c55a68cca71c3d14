package io.callboard.sdk;

import io.callboard.control.v1.ActorFilter;
import io.callboard.control.v1.ActorOrder;
import io.callboard.control.v1.ListActorsRequest;
import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;

/**
 * An immutable filter for {@link ActorTools#list}, for example {@code
 * ActorQuery.of("Cart").withPrefix("eu-").onlyStuck()}.
 */
public final class ActorQuery {
  private static final int PAGE_MAX = 1_000;

  private final ListActorsRequest request;
  private final Consumer<List<Long>> unresponsiveListener;

  private ActorQuery(ListActorsRequest request, Consumer<List<Long>> unresponsiveListener) {
    this.request = request;
    this.unresponsiveListener = unresponsiveListener;
  }

  /**
   * Creates a query for all actors of a type, sorted by key.
   *
   * @param type the name of the actor type
   * @return the query
   */
  public static ActorQuery of(String type) {
    return new ActorQuery(ListActorsRequest.newBuilder().setType(type).setPageSize(PAGE_MAX).build(), nodes -> {});
  }

  /**
   * Selects only actors whose key starts with a prefix.
   *
   * @param prefix the key prefix
   * @return the modified query
   */
  public ActorQuery withPrefix(String prefix) {
    return with(request.toBuilder().setKeyPrefix(prefix));
  }

  /**
   * Selects only actors that have a tag. If this is called several times, an actor must have all the tags.
   *
   * @param name the name of the tag
   * @param value the value of the tag
   * @return the modified query
   */
  public ActorQuery withTag(String name, String value) {
    return with(request.toBuilder().putTags(name, value));
  }

  /**
   * Selects only actors that have waiting or running calls.
   *
   * @return the modified query
   */
  public ActorQuery onlyBusy() {
    return with(request.toBuilder().setOnly(ActorFilter.ACTOR_FILTER_BUSY));
  }

  /**
   * Selects only stuck actors. An actor is stuck if it has waiting or running calls, but has not
   * completed a call for five seconds.
   *
   * @return the modified query
   */
  public ActorQuery onlyStuck() {
    return with(request.toBuilder().setOnly(ActorFilter.ACTOR_FILTER_STUCK));
  }

  /**
   * Selects only actors whose calls are blocked by an error. See {@link ActorInfo#trouble}.
   *
   * @return the modified query
   */
  public ActorQuery onlyFailing() {
    return with(request.toBuilder().setOnly(ActorFilter.ACTOR_FILTER_FAILING));
  }

  /**
   * Selects the actors with the most calls in their mailbox, in descending order.
   *
   * @param count the number of actors, 1 to 1,000
   * @return the modified query
   */
  public ActorQuery largestMailboxes(int count) {
    return with(request.toBuilder().setOrder(ActorOrder.ACTOR_ORDER_MAILBOX).setPageSize(checked(count)));
  }

  /**
   * Selects the actors with the largest states, in descending order. This makes the node scan every actor of the type.
   *
   * @param count the number of actors, 1 to 1,000
   * @return the modified query
   */
  public ActorQuery largestStates(int count) {
    return with(request.toBuilder().setOrder(ActorOrder.ACTOR_ORDER_STATE).setPageSize(checked(count)));
  }

  /**
   * Sets a listener that is called if some nodes do not respond while a page of results is fetched.
   * The page then lacks the data that the unresponsive nodes hold in memory.
   *
   * @param listener receives the ids of the unresponsive nodes
   * @return the modified query
   */
  public ActorQuery onSilent(Consumer<List<Long>> listener) {
    return new ActorQuery(request, Objects.requireNonNull(listener, "listener"));
  }

  ListActorsRequest request() {
    return request;
  }

  Consumer<List<Long>> unresponsiveListener() {
    return unresponsiveListener;
  }

  private ActorQuery with(ListActorsRequest.Builder changed) {
    return new ActorQuery(changed.build(), unresponsiveListener);
  }

  private static int checked(int count) {
    if (count < 1 || count > PAGE_MAX) {
      throw new IllegalArgumentException("count must be between 1 and " + PAGE_MAX + ", got " + count);
    }
    return count;
  }
}
