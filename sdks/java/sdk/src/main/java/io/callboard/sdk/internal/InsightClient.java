package io.callboard.sdk.internal;

import io.callboard.control.v1.Actor;
import io.callboard.control.v1.GetActivityRequest;
import io.callboard.control.v1.HostsServiceMethods;
import io.callboard.control.v1.InsightServiceMethods;
import io.callboard.control.v1.ListFailuresRequest;
import io.callboard.control.v1.ListHostsRequest;
import io.callboard.sdk.ActionActivity;
import io.callboard.sdk.Activity;
import io.callboard.sdk.ActorInfo;
import io.callboard.sdk.ActorInfo.Condition;
import io.callboard.sdk.EndedTurn;
import io.callboard.sdk.Failures;
import io.callboard.sdk.HeldCall;
import io.callboard.sdk.HostInfo;
import io.callboard.sdk.HostRef;
import io.callboard.sdk.Hosts;
import io.callboard.sdk.PendingCall;
import io.callboard.sdk.Timing;
import io.callboard.sdk.TracedValue;
import io.callboard.sdk.TypeActivity;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Optional;
import java.util.function.Function;

/**
 * Queries a cluster's status and statistics, and converts the responses to the SDK's types.
 *
 * @param queries sends requests to a node
 * @param system the client's system
 */
public record InsightClient(Queries queries, String system) {
  /**
   * Returns the most recent failed turns.
   *
   * @param type the actor type; empty for all
   * @param key the actor key; empty for all
   * @param limit the maximum number of turns; 0 for the default
   * @return the turns
   */
  public Failures failures(String type, String key, int limit) {
    if (limit < 0) {
      throw new IllegalArgumentException("the limit must not be negative, got " + limit);
    }
    var request = ListFailuresRequest.newBuilder().setSystem(system).setType(type).setKey(key).setLimit(limit);
    var found = queries.ask(InsightServiceMethods.LIST_FAILURES, request.build());
    return new Failures(found.getFailuresList().stream().map(InsightClient::turn).toList(), found.getSilentNodesList());
  }

  /**
   * Returns the statistics of actor types.
   *
   * @param type the actor type; empty for all
   * @return the counters
   */
  public Activity activity(String type) {
    var request = GetActivityRequest.newBuilder().setSystem(system).setType(type);
    var found = queries.ask(InsightServiceMethods.GET_ACTIVITY, request.build());
    return new Activity(
        Instant.ofEpochMilli(found.getAtMs()),
        found.getTypesList().stream().map(InsightClient::type).toList(),
        found.getBoundsMicrosList().stream().map(InsightClient::micros).toList(),
        found.getSilentNodesList());
  }

  /**
   * Lists the host sessions of all nodes.
   *
   * @return the sessions
   */
  public Hosts hosts() {
    var found = queries.ask(HostsServiceMethods.LIST_HOSTS, ListHostsRequest.newBuilder().setAllNodes(true).build());
    return new Hosts(found.getHostsList().stream().map(InsightClient::session).toList(), found.getSilentNodesList());
  }

  /**
   * Converts an actor's status.
   *
   * @param from the protocol message
   * @return the SDK's representation
   */
  public static ActorInfo actor(Actor from) {
    return new ActorInfo(
        Wire.actorId(from.getActor()),
        from.getActive(),
        from.getRevision(),
        from.getStateBytes(),
        Wire.time(from.getUpdatedAtMs()),
        from.getShard().getNodeId(),
        from.getMailboxDepth(),
        condition(from),
        from.getStuck(),
        read(from.hasRunning(), from.getRunning(), InsightClient::held),
        from.getWaitingList().stream().map(InsightClient::held).toList(),
        read(from.hasTrouble(), from.getTrouble(), Wire::exception),
        from.getPendingList().stream().map(InsightClient::pending).toList(),
        from.getMorePending());
  }

  private static PendingCall pending(io.callboard.control.v1.PendingCall from) {
    return new PendingCall(
        from.getTimer(),
        from.hasTarget() ? Optional.of(Wire.actorId(from.getTarget())) : Optional.empty(),
        from.getAction(),
        from.getChannel(),
        from.getRequestId(),
        Wire.time(from.getDueAtMs()),
        Instant.ofEpochMilli(from.getCreatedAtMs()));
  }

  /**
   * Converts a completed turn.
   *
   * @param from the protocol message
   * @return the SDK's representation
   */
  public static EndedTurn turn(io.callboard.control.v1.EndedTurn from) {
    return new EndedTurn(
        Wire.actorId(from.getActor()),
        from.getAction(),
        from.getRequestId(),
        Instant.EPOCH.plus(micros(from.getArrivedAtMicros())),
        micros(from.getWaitMicros()),
        micros(from.getHostMicros()),
        micros(from.getCommitMicros()),
        from.getAttempt(),
        from.getNodeId(),
        read(from.hasHost(), from.getHost(), InsightClient::host),
        read(from.hasCaller(), from.getCaller(), Wire::actorId),
        from.getTraceId(),
        read(from.hasError(), from.getError(), Wire::exception),
        from.getStackTrace(),
        read(from.hasArgument(), from.getArgument(), InsightClient::value),
        read(from.hasReply(), from.getReply(), InsightClient::value),
        read(from.hasStateBefore(), from.getStateBefore(), InsightClient::value),
        read(from.hasStateAfter(), from.getStateAfter(), InsightClient::value));
  }

  private static Condition condition(Actor from) {
    return switch (from.getCondition()) {
      case ACTOR_CONDITION_IDLE -> Condition.IDLE;
      case ACTOR_CONDITION_RUNNING -> Condition.RUNNING;
      case ACTOR_CONDITION_LOADING -> Condition.LOADING;
      case ACTOR_CONDITION_COMMITTING -> Condition.COMMITTING;
      case ACTOR_CONDITION_NO_HOST -> Condition.NO_HOST;
      case ACTOR_CONDITION_QUEUED -> Condition.QUEUED;
      case ACTOR_CONDITION_RETRYING -> Condition.RETRYING;
      case ACTOR_CONDITION_PASSED_ON -> Condition.PASSED_ON;
      case ACTOR_CONDITION_UNSPECIFIED, UNRECOGNIZED -> Condition.INACTIVE;
    };
  }

  private static HeldCall held(io.callboard.control.v1.HeldCall from) {
    return new HeldCall(
        from.getAction(),
        from.getRequestId(),
        Instant.ofEpochMilli(from.getSinceMs()),
        from.getAttempts(),
        read(from.hasHost(), from.getHost(), InsightClient::host));
  }

  private static HostRef host(io.callboard.control.v1.HostRef from) {
    return new HostRef(from.getSessionId(), from.getInstanceId(), from.getSdk(), from.getRemoteAddress(), from.getVersion());
  }

  private static HostInfo session(io.callboard.control.v1.Host from) {
    return new HostInfo(
        new HostRef(from.getSessionId(), from.getInstanceId(), from.getSdk(), from.getRemoteAddress(), from.getVersion()),
        from.getNodeId(),
        from.getRuntime(),
        from.getTypesList(),
        from.getInFlight(),
        from.getCredits(),
        from.getDraining(),
        Instant.ofEpochMilli(from.getConnectedAtMs()));
  }

  private static TracedValue value(io.callboard.control.v1.TracedValue from) {
    return new TracedValue(from.getBytes(), from.getCut(), from.getJson(), from.getPayload());
  }

  private static TypeActivity type(io.callboard.control.v1.TypeActivity from) {
    return new TypeActivity(
        from.getType(),
        from.getActive(),
        from.getBusy(),
        from.getStuck(),
        from.getMailboxCalls(),
        from.getStoredCalls(),
        from.getSessions(),
        from.getActionsList().stream().map(InsightClient::action).toList());
  }

  private static ActionActivity action(io.callboard.control.v1.ActionActivity from) {
    return new ActionActivity(
        from.getAction(), timing(from.getWait()), timing(from.getHost()), timing(from.getCommit()), from.getFailuresMap());
  }

  private static Timing timing(io.callboard.control.v1.Timing from) {
    return new Timing(from.getCount(), micros(from.getSumMicros()), from.getBucketsList());
  }

  private static Duration micros(long micros) {
    return Duration.of(micros, ChronoUnit.MICROS);
  }

  private static <W, T> Optional<T> read(boolean there, W from, Function<W, T> reader) {
    return there ? Optional.of(reader.apply(from)) : Optional.empty();
  }
}
