package io.callboard.sdk;

import java.time.Instant;
import java.util.Objects;

/** Selects the dead letters that match all of its conditions. Immutable; each method returns a modified copy. */
public final class DeadLetterFilter {
  /** Matches every dead letter of the client's system. */
  public static final DeadLetterFilter ALL =
      new DeadLetterFilter("", io.callboard.control.v1.DeadLetterFilter.getDefaultInstance());

  private final String sourceType;
  private final io.callboard.control.v1.DeadLetterFilter conditions;

  private DeadLetterFilter(String sourceType, io.callboard.control.v1.DeadLetterFilter conditions) {
    this.sourceType = sourceType;
    this.conditions = conditions;
  }

  /**
   * Selects by the sender's actor type.
   *
   * @param type the type of the actor that made the call
   * @return the modified filter
   */
  public DeadLetterFilter withSourceType(String type) {
    return new DeadLetterFilter(Objects.requireNonNull(type, "type"), conditions);
  }

  /**
   * Selects by the target's actor type.
   *
   * @param type the type of the actor that was called
   * @return the modified filter
   */
  public DeadLetterFilter withTargetType(String type) {
    return new DeadLetterFilter(sourceType, conditions.toBuilder().setTargetType(type).build());
  }

  /**
   * Selects by the action.
   *
   * @param action the action's name
   * @return the modified filter
   */
  public DeadLetterFilter withAction(String action) {
    return new DeadLetterFilter(sourceType, conditions.toBuilder().setAction(action).build());
  }

  /**
   * Selects the messages of one channel.
   *
   * @param channel the channel's name
   * @return the modified filter
   */
  public DeadLetterFilter withChannel(String channel) {
    return new DeadLetterFilter(sourceType, conditions.toBuilder().setChannel(channel).build());
  }

  /**
   * Selects by the error reason.
   *
   * @param reason the reason, such as {@code UNKNOWN_ACTION}; case-insensitive
   * @return the modified filter
   */
  public DeadLetterFilter withReason(String reason) {
    return new DeadLetterFilter(sourceType, conditions.toBuilder().setReason(reason).build());
  }

  /**
   * Selects entries that became dead letters at or after a time.
   *
   * @param time the inclusive lower bound
   * @return the modified filter
   */
  public DeadLetterFilter diedSince(Instant time) {
    return new DeadLetterFilter(sourceType, conditions.toBuilder().setDiedSinceMs(millis(time)).build());
  }

  /**
   * Selects entries that became dead letters before a time.
   *
   * @param time the exclusive upper bound
   * @return the modified filter
   */
  public DeadLetterFilter diedBefore(Instant time) {
    return new DeadLetterFilter(sourceType, conditions.toBuilder().setDiedBeforeMs(millis(time)).build());
  }

  /**
   * Converts a time to epoch milliseconds, but never returns less than 1. The protocol reads 0 as
   * "no condition", which would make {@code diedBefore(Instant.EPOCH)} match every dead letter.
   */
  private static long millis(Instant time) {
    return Math.max(1, time.toEpochMilli());
  }

  String sourceType() {
    return sourceType;
  }

  io.callboard.control.v1.DeadLetterFilter conditions() {
    return conditions;
  }
}
