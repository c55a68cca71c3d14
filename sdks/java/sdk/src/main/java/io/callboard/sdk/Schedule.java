package io.callboard.sdk;

import io.callboard.type.v1.Payload;
import java.time.Instant;
import java.util.Map;
import java.util.Optional;

/**
 * The definition and current status of a schedule.
 *
 * @param system the system that the schedule belongs to
 * @param name the schedule's name, unique within the system
 * @param target the actor to call
 * @param action the name of the action to call
 * @param argument the encoded argument; its content type is empty if there is none. See {@link #argument(Codec)}
 * @param metadata key-value pairs that are sent with each call
 * @param when the timing of the schedule
 * @param paused whether the schedule is paused
 * @param generation a counter that increases with each update
 * @param next the next due time, including jitter; empty if the schedule has ended
 * @param fired the number of runs
 * @param missed the number of runs that were missed because they were too late, were due during a pause, or overlapped
 *     the previous run
 * @param failed the number of runs whose call failed
 * @param lastFired the time of the latest run; empty if there was none
 * @param lastError the error of the latest run; empty if it did not fail
 * @param created the creation time; empty if the node does not report it
 */
public record Schedule(
    String system,
    String name,
    ActorId target,
    String action,
    Payload argument,
    Map<String, String> metadata,
    When when,
    boolean paused,
    long generation,
    Optional<Instant> next,
    long fired,
    long missed,
    long failed,
    Optional<Instant> lastFired,
    Optional<String> lastError,
    Optional<Instant> created) {
  /**
   * Decodes the argument.
   *
   * @param codec the codec for the argument
   * @param <T> the type of the value
   * @return the argument
   * @throws IllegalArgumentException if the payload is not a valid value of that type
   */
  public <T> T argument(Codec<T> codec) {
    return codec.decode(argument);
  }
}
