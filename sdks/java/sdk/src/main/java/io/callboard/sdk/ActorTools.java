package io.callboard.sdk;

import io.callboard.control.v1.ActorOrder;
import io.callboard.control.v1.ActorsServiceMethods;
import io.callboard.control.v1.CancelCallRequest;
import io.callboard.control.v1.CheckpointActorRequest;
import io.callboard.control.v1.DeactivateActorRequest;
import io.callboard.control.v1.DeleteActorRequest;
import io.callboard.control.v1.GetActorRequest;
import io.callboard.control.v1.GetRevisionRequest;
import io.callboard.control.v1.GetRevisionResponse;
import io.callboard.control.v1.ListActorsRequest;
import io.callboard.control.v1.ListActorsResponse;
import io.callboard.control.v1.ListRevisionsRequest;
import io.callboard.control.v1.RestoreActorRequest;
import io.callboard.control.v1.RestoreActorResponse;
import io.callboard.sdk.internal.InsightClient;
import io.callboard.sdk.internal.Pages;
import io.callboard.sdk.internal.Queries;
import io.callboard.sdk.internal.Wire;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.stream.Stream;

/**
 * Operations for inspecting and managing actors. All methods block until the node responds, retry when that is safe,
 * and throw {@link CallException} on failure.
 */
public final class ActorTools {
  private final Queries queries;
  private final String system;

  ActorTools(Queries queries, String system) {
    this.queries = queries;
    this.system = system;
  }

  /**
   * Lists the actors of a type, including those that exist only in memory. The stream fetches pages lazily.
   *
   * @param query the filter and sort order
   * @return the actors
   */
  public Stream<ActorInfo> list(ActorQuery query) {
    Stream<ActorInfo> actors = Pages.stream("", token -> page(query, token));
    if (query.request().getOrder() != ActorOrder.ACTOR_ORDER_STATE) {
      return actors;
    }
    // Each page holds the largest actors of one key range. Merge the pages to find the largest
    // actors overall.
    List<ActorInfo> best = new ArrayList<>();
    actors.forEach(
        actor -> {
          best.add(actor);
          best.sort(Comparator.comparingLong(ActorInfo::stateBytes).reversed());
          best.subList(Math.min(best.size(), query.request().getPageSize()), best.size()).clear();
        });
    return best.stream();
  }

  private Pages.Page<ActorInfo, String> page(ActorQuery query, String token) {
    ListActorsRequest request = query.request().toBuilder().setSystem(system).setPageToken(token).build();
    ListActorsResponse page = queries.ask(ActorsServiceMethods.LIST_ACTORS, request);
    if (page.getSilentNodesCount() > 0) {
      query.unresponsiveListener().accept(page.getSilentNodesList());
    }
    return new Pages.Page<>(page.getActorsList().stream().map(InsightClient::actor).toList(), Pages.more(page.getNextPageToken()));
  }

  /**
   * Returns the status of an actor: the running call and its host, the waiting calls, and any error that blocks them.
   *
   * @param actor the id of the actor
   * @return the status
   */
  public ActorInfo get(ActorId actor) {
    GetActorRequest request = GetActorRequest.newBuilder().setActor(wire(actor)).build();
    return InsightClient.actor(queries.ask(ActorsServiceMethods.GET_ACTOR, request).getActor());
  }

  /**
   * Saves the state of a snapshot actor immediately. Has no effect on durable actors, which are saved after every turn.
   *
   * @param actor the id of the actor
   * @return the saved revision
   */
  public long checkpoint(ActorId actor) {
    CheckpointActorRequest request = CheckpointActorRequest.newBuilder().setActor(wire(actor)).build();
    return queries.ask(ActorsServiceMethods.CHECKPOINT_ACTOR, request).getRevision();
  }

  /**
   * Removes an actor from memory as soon as it has no waiting calls. A NAMED actor is reactivated immediately.
   *
   * @param actor the id of the actor
   */
  public void deactivate(ActorId actor) {
    DeactivateActorRequest request = DeactivateActorRequest.newBuilder().setActor(wire(actor)).build();
    queries.ask(ActorsServiceMethods.DEACTIVATE_ACTOR, request);
  }

  /**
   * Deletes an actor's state, tags and history. The actor's pending side effects are still delivered. Later calls start
   * from the initial state.
   *
   * @param actor the id of the actor
   * @return the revision at which the actor was deleted
   */
  public long delete(ActorId actor) {
    DeleteActorRequest request = DeleteActorRequest.newBuilder().setActor(wire(actor)).build();
    return queries.ask(ActorsServiceMethods.DELETE_ACTOR, request).getRevision();
  }

  /**
   * Cancels the running call of an actor. The action is notified through its {@link CancellationToken}, the turn's
   * changes are discarded, and the call is not retried.
   *
   * @param actor the id of the actor
   * @return false if no call is running
   */
  public boolean cancel(ActorId actor) {
    return cancel(actor, "");
  }

  /**
   * Cancels a running or waiting call of an actor. See {@link #cancel(ActorId)}.
   *
   * @param actor the id of the actor
   * @param requestId the request id of the call, for example from {@link Accepted#requestId}
   * @return false if no such call is running or waiting
   */
  public boolean cancel(ActorId actor, String requestId) {
    CancelCallRequest request =
        CancelCallRequest.newBuilder().setActor(wire(actor)).setRequestId(requestId).build();
    return queries.ask(ActorsServiceMethods.CANCEL_CALL, request).getCancelled();
  }

  /**
   * Lists the revisions in an actor's history, newest first. The stream fetches pages lazily.
   *
   * @param actor the id of the actor
   * @return the revisions
   */
  public Stream<Revision> history(ActorId actor) {
    return Pages.stream(
        0L,
        below -> {
          ListRevisionsRequest request =
              ListRevisionsRequest.newBuilder().setActor(wire(actor)).setBelow(below).build();
          List<Revision> items =
              queries.ask(ActorsServiceMethods.LIST_REVISIONS, request).getRevisionsList().stream()
                  .map(ActorTools::revision)
                  .toList();
          return new Pages.Page<>(items, items.isEmpty() ? null : items.getLast().revision());
        });
  }

  private static Revision revision(io.callboard.control.v1.Revision from) {
    return new Revision(
        from.getRevision(), Instant.ofEpochMilli(from.getCommittedAtMs()), from.getStateBytes());
  }

  /**
   * Reads an actor's state at a revision in its history.
   *
   * @param actor the id of the actor
   * @param revision the revision
   * @param codec the codec for the state
   * @param <S> the type of the state
   * @return the state
   */
  public <S> PastState<S> stateAt(ActorId actor, long revision, Codec<S> codec) {
    return stateAt(GetRevisionRequest.newBuilder().setActor(wire(actor)).setRevision(revision).build(), codec);
  }

  /**
   * Reads an actor's state at a point in time: the newest revision in its history that was committed at or before that
   * time.
   *
   * @param actor the id of the actor
   * @param time the point in time
   * @param codec the codec for the state
   * @param <S> the type of the state
   * @return the state
   */
  public <S> PastState<S> stateAt(ActorId actor, Instant time, Codec<S> codec) {
    return stateAt(
        GetRevisionRequest.newBuilder().setActor(wire(actor)).setTimeMs(time.toEpochMilli()).build(), codec);
  }

  private <S> PastState<S> stateAt(GetRevisionRequest request, Codec<S> codec) {
    GetRevisionResponse found = queries.ask(ActorsServiceMethods.GET_REVISION, request);
    boolean none = found.getState().getContentType().isEmpty();
    return new PastState<>(
        none ? null : codec.decode(found.getState()),
        found.getRevision().getRevision(),
        Instant.ofEpochMilli(found.getRevision().getCommittedAtMs()),
        found.getTagsMap());
  }

  /**
   * Restores an actor's state from a revision in its history. The restored state is committed as a new revision.
   *
   * @param actor the id of the actor
   * @param revision the revision to restore
   * @return the new revision
   */
  public Restored restore(ActorId actor, long revision) {
    return restore(RestoreActorRequest.newBuilder().setActor(wire(actor)).setRevision(revision).build());
  }

  /**
   * Restores the state that an actor had at a point in time. The restored state is committed as a new revision.
   *
   * @param actor the id of the actor
   * @param time the point in time
   * @return the new revision
   */
  public Restored restore(ActorId actor, Instant time) {
    return restore(
        RestoreActorRequest.newBuilder().setActor(wire(actor)).setTimeMs(time.toEpochMilli()).build());
  }

  private Restored restore(RestoreActorRequest request) {
    RestoreActorResponse done = queries.ask(ActorsServiceMethods.RESTORE_ACTOR, request);
    return new Restored(done.getRevision(), done.getRestored());
  }

  private io.callboard.type.v1.ActorId wire(ActorId actor) {
    return Wire.actorId(actor, system);
  }
}
