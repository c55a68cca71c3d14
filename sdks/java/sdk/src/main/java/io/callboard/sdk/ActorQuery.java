package io.callboard.sdk;

import io.callboard.control.v1.ActorFilter;
import io.callboard.control.v1.ActorOrder;
import io.callboard.control.v1.ListActorsRequest;
import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;

/** Which actors {@link ActorTools#list} lists: {@code ActorQuery.of("Cart").withPrefix("eu-").onlyStuck()}. Immutable. */
public final class ActorQuery {
  private static final int PAGE_MAX = 1_000;

  private final ListActorsRequest request;
  private final Consumer<List<Long>> silent;

  private ActorQuery(ListActorsRequest request, Consumer<List<Long>> silent) {
    this.request = request;
    this.silent = silent;
  }

  /**
   * All actors of a type, by key.
   *
   * @param type its name
   * @return the query
   */
  public static ActorQuery of(String type) {
    return new ActorQuery(ListActorsRequest.newBuilder().setType(type).setPageSize(PAGE_MAX).build(), nodes -> {});
  }

  /**
   * Only keys that begin alike.
   *
   * @param prefix their beginning
   * @return the changed query
   */
  public ActorQuery withPrefix(String prefix) {
    return with(request.toBuilder().setKeyPrefix(prefix));
  }

  /**
   * Only actors that have a tag, and those that were asked for before.
   *
   * @param name its name
   * @param value its value
   * @return the changed query
   */
  public ActorQuery withTag(String name, String value) {
    return with(request.toBuilder().putTags(name, value));
  }

  /**
   * Only actors that hold calls.
   *
   * @return the changed query
   */
  public ActorQuery onlyBusy() {
    return with(request.toBuilder().setOnly(ActorFilter.ACTOR_FILTER_BUSY));
  }

  /**
   * Only actors that hold calls and have ended none for five seconds.
   *
   * @return the changed query
   */
  public ActorQuery onlyStuck() {
    return with(request.toBuilder().setOnly(ActorFilter.ACTOR_FILTER_STUCK));
  }

  /**
   * Only actors that have a trouble.
   *
   * @return the changed query
   */
  public ActorQuery onlyFailing() {
    return with(request.toBuilder().setOnly(ActorFilter.ACTOR_FILTER_FAILING));
  }

  /**
   * The actors that hold the most calls, the largest first.
   *
   * @param count how many, 1 to 1,000
   * @return the changed query
   */
  public ActorQuery largestMailboxes(int count) {
    return with(request.toBuilder().setOrder(ActorOrder.ACTOR_ORDER_MAILBOX).setPageSize(checked(count)));
  }

  /**
   * The actors with the largest states, the largest first. The node reads every key for that.
   *
   * @param count how many, 1 to 1,000
   * @return the changed query
   */
  public ActorQuery largestStates(int count) {
    return with(request.toBuilder().setOrder(ActorOrder.ACTOR_ORDER_STATE).setPageSize(checked(count)));
  }

  /**
   * Hears of nodes that did not answer for a page: what they have in memory is missing.
   *
   * @param listener told their ids
   * @return the changed query
   */
  public ActorQuery onSilent(Consumer<List<Long>> listener) {
    return new ActorQuery(request, Objects.requireNonNull(listener, "listener"));
  }

  ListActorsRequest request() {
    return request;
  }

  Consumer<List<Long>> silent() {
    return silent;
  }

  private ActorQuery with(ListActorsRequest.Builder changed) {
    return new ActorQuery(changed.build(), silent);
  }

  private static int checked(int count) {
    if (count < 1 || count > PAGE_MAX) {
      throw new IllegalArgumentException("the largest 1 to " + PAGE_MAX + " can be listed, not " + count);
    }
    return count;
  }
}
