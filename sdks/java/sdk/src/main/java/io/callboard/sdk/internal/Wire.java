package io.callboard.sdk.internal;

import io.callboard.sdk.ActorDefinition;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.ActorSettings;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.type.v1.ActionDefinition;
import io.callboard.type.v1.ActorId;
import io.callboard.type.v1.ActorTypeDefinition;
import io.callboard.type.v1.CallError;
import io.callboard.type.v1.ChannelSubscription;
import io.callboard.type.v1.Deliver;
import io.callboard.type.v1.Durability;
import io.callboard.type.v1.Kind;
import io.callboard.type.v1.Retry;
import io.callboard.type.v1.RetryPolicy;
import io.callboard.type.v1.TimerDefinition;
import java.time.Duration;
import java.time.Instant;
import java.util.Map;
import java.util.Optional;

/** Converts between the SDK's types and protocol messages. */
public final class Wire {
  /** The system that is used when none is specified. */
  public static final String DEFAULT_SYSTEM = "default";

  private Wire() {}

  /**
   * Converts an actor id to its protocol message.
   *
   * @param id the id
   * @param system the system to use if the id has none
   * @return the message
   */
  public static ActorId actorId(io.callboard.sdk.ActorId id, String system) {
    return ActorId.newBuilder()
        .setSystem(id.system().isEmpty() ? system : id.system())
        .setType(id.type())
        .setKey(id.key())
        .build();
  }

  /**
   * Converts a protocol message to an actor id.
   *
   * @param id the message
   * @return the id
   */
  public static io.callboard.sdk.ActorId actorId(ActorId id) {
    return new io.callboard.sdk.ActorId(id.getSystem(), id.getType(), id.getKey());
  }

  /**
   * Converts an optional timestamp.
   *
   * @param unixMs milliseconds since 1970; 0 for none
   * @return the time, or empty for 0
   */
  public static Optional<Instant> time(long unixMs) {
    return unixMs == 0 ? Optional.empty() : Optional.of(Instant.ofEpochMilli(unixMs));
  }

  /**
   * Converts a protocol error to an exception.
   *
   * @param error the message
   * @return the exception
   */
  public static CallException exception(CallError error) {
    return bare(error).initReplyMetadata(error.getReplyMetadataMap());
  }

  private static CallException bare(CallError error) {
    ErrorCode code = ErrorCode.of(error.getCode());
    if (error.getFromActor()) {
      ActorError own =
          new ActorError(
              code, error.getReason(), error.getMessage(), error.getMetadataMap(), error.getDetailsList());
      if (error.getCrashed()) {
        return own.asCrash();
      }
      boolean again = error.getRetry() == Retry.RETRY_SAFE;
      return again ? own.tryAgain(Duration.ofMillis(Integer.toUnsignedLong(error.getRetryAfterMs()))) : own;
    }
    return new CallException(
        code,
        error.getReason(),
        error.getMessage(),
        retry(error.getRetry()),
        Duration.ofMillis(Integer.toUnsignedLong(error.getRetryAfterMs())),
        error.getMetadataMap(),
        error.getDetailsList());
  }

  /**
   * Converts an exception that an action threw to a protocol error. The exception may come from a
   * failed call to another actor, which the action did not catch. In that case:
   *
   * <ul>
   *   <li>The error becomes this action's outcome, with the same code and reason.
   *   <li>The error is marked as a crash, unless an actor threw it deliberately.
   *   <li>A crash with the code INVALID_ARGUMENT gets the code INTERNAL instead, because the
   *       invalid request came from this action and not from its caller.
   * </ul>
   *
   * @param error the exception
   * @return the message
   */
  public static CallError actionError(CallException error) {
    boolean again = error.fromActor() && error.retry() == RetryAdvice.SAFE;
    boolean crashed = !error.fromActor() || error.crashed();
    // PAYLOAD_TOO_LARGE keeps its code, to match the node. A node reports every oversized payload
    // as INVALID_ARGUMENT, and does not retry the call.
    boolean invalid = crashed && error.code() == ErrorCode.INVALID_ARGUMENT && !error.reason().equals("PAYLOAD_TOO_LARGE");
    return CallError.newBuilder()
        .setCode((invalid ? ErrorCode.INTERNAL : error.code()).number())
        .setReason(error.reason())
        .setMessage(String.valueOf(error.getMessage()))
        .setRetry(again ? Retry.RETRY_SAFE : Retry.RETRY_NEVER)
        .setRetryAfterMs(again ? (int) Math.min(error.retryAfter().toMillis(), 0xFFFF_FFFFL) : 0)
        .setFromActor(true)
        .setCrashed(crashed)
        .putAllMetadata(error.metadata())
        .addAllDetails(error.details())
        .build();
  }

  /**
   * Creates a protocol error that originates in the SDK.
   *
   * @param code the category of the failure
   * @param reason the stable reason
   * @param message a human-readable description
   * @return the message
   */
  public static CallError refusal(ErrorCode code, String reason, String message) {
    return CallError.newBuilder()
        .setCode(code.number())
        .setReason(reason)
        .setMessage(message)
        .setRetry(Retry.RETRY_NEVER)
        .build();
  }

  private static RetryAdvice retry(Retry retry) {
    return switch (retry) {
      case RETRY_SAFE -> RetryAdvice.SAFE;
      case RETRY_SAME_ID -> RetryAdvice.SAME_ID;
      default -> RetryAdvice.NEVER;
    };
  }

  /**
   * Builds the protocol message that registers an actor type.
   *
   * @param type the definition
   * @param settings the type's settings
   * @return the message
   */
  public static ActorTypeDefinition definition(ActorDefinition<?, ?> type, ActorSettings settings) {
    ActorTypeDefinition.Builder out =
        ActorTypeDefinition.newBuilder()
            .setName(type.name())
            .setKind(KINDS.get(type.kind()))
            .setDurability(DURABILITIES.get(type.durability()))
            .setStateType(type.state().typeName())
            .setService(type.service())
            .putAllComments(type.comments())
            .setIdleTimeoutMs(type.idleTimeout().toMillis())
            .setSnapshotIntervalMs(type.snapshotInterval().toMillis())
            .setTurnTimeoutMs(type.turnTimeout().toMillis())
            .setMailboxLimit(type.mailboxLimit())
            .setShards(type.shards())
            .setSpeculationOff(type.speculationOff())
            .setOutcomesMs(settings.outcomes().toMillis())
            .setStateVersion(settings.version().number());
    for (ActorDefinition.Binding<?, ?, ?, ?> binding : type.bindings()) {
      ActionDefinition.Builder action =
          ActionDefinition.newBuilder()
              .setName(binding.action().name())
              .setInputType(binding.action().input().typeName())
              .setOutputType(binding.action().output().typeName())
              .setStreaming(binding.handler() instanceof StreamingAdapter)
              .setReadOnly(binding.readOnly())
              .setInternal(InternalActions.isInternal(type, settings, binding.action().name()))
              .setSpeculationOff(binding.speculationOff());
      ActorSettings.ActionSettings own = settings.actions().get(binding.action().name());
      if (own != null) {
        action.setTurnTimeoutMs(own.turnTimeout().toMillis());
      }
      if (own != null && own.retry() != null) {
        action.setRetry(retry(own.retry()));
      }
      out.addActions(action);
    }
    if (type.pool() != null) {
      addPool(out, type.pool());
    }
    addSettings(out, settings);
    QueryDeclarations.add(out, settings);
    return out.build();
  }

  /** Converts a retry policy for the protocol. */
  public static RetryPolicy retry(io.callboard.sdk.RetryPolicy retry) {
    return RetryPolicy.newBuilder()
        .setAttemptsMax(retry.attempts())
        .setPauseMs(retry.pause().toMillis())
        .setPauseMaxMs(retry.maxPause().toMillis())
        .addAllReasons(retry.reasons())
        .build();
  }

  private static void addPool(ActorTypeDefinition.Builder out, ActorSettings.Pool pool) {
    out.setKind(Kind.KIND_POOLED).setPoolMin(pool.min()).setPoolMax(pool.max());
  }

  private static void addSettings(ActorTypeDefinition.Builder out, ActorSettings settings) {
    for (ActorSettings.Timer timer : settings.timers()) {
      out.addTimers(
          TimerDefinition.newBuilder().setAction(timer.action()).setIntervalMs(timer.interval().toMillis()));
    }
    for (ActorSettings.Subscribed subscribed : settings.subscriptions()) {
      out.addSubscriptions(
          ChannelSubscription.newBuilder()
              .setChannel(subscribed.channel())
              .setAction(subscribed.action())
              .setDeliver(DELIVERS.get(subscribed.deliver())));
    }
    if (settings.pool() != null) {
      addPool(out, settings.pool());
    }
    if (out.getKind() == Kind.KIND_POOLED) {
      out.setDurability(Durability.DURABILITY_UNSPECIFIED);
    }
    if (settings.history() != null) {
      out.setHistoryRevisions(settings.history().revisions())
          .setHistoryAgeMs(settings.history().age().toMillis());
    }
  }

  private static final Map<io.callboard.sdk.Kind, Kind> KINDS =
      Map.of(
          io.callboard.sdk.Kind.UNNAMED, Kind.KIND_UNNAMED,
          io.callboard.sdk.Kind.NAMED, Kind.KIND_NAMED,
          io.callboard.sdk.Kind.POOLED, Kind.KIND_POOLED);

  private static final Map<io.callboard.sdk.Deliver, Deliver> DELIVERS =
      Map.of(
          io.callboard.sdk.Deliver.DEFAULT, Deliver.DELIVER_UNSPECIFIED,
          io.callboard.sdk.Deliver.ACTIVE, Deliver.DELIVER_ACTIVE,
          io.callboard.sdk.Deliver.EVERY, Deliver.DELIVER_EVERY);

  private static final Map<io.callboard.sdk.Durability, Durability> DURABILITIES =
      Map.of(
          io.callboard.sdk.Durability.DURABLE, Durability.DURABILITY_DURABLE,
          io.callboard.sdk.Durability.SNAPSHOT, Durability.DURABILITY_SNAPSHOT,
          io.callboard.sdk.Durability.VOLATILE, Durability.DURABILITY_VOLATILE);
}
