package io.callboard.sdk;

import io.callboard.control.v1.ScheduleSpec;
import java.time.Duration;
import java.time.Instant;
import java.time.ZoneId;
import java.util.Optional;

/** The timing of a schedule. Immutable; each {@code with} method returns a modified copy. */
public final class When {
  /** The schedule's spec without the target, action, argument and metadata. */
  private final ScheduleSpec spec;

  private When(ScheduleSpec spec) {
    this.spec = spec;
  }

  /** Extracts the timing from a schedule's spec. */
  static When of(ScheduleSpec spec) {
    return new When(spec.toBuilder().clearTarget().clearAction().clearArgument().clearMetadata().build());
  }

  ScheduleSpec spec() {
    return spec;
  }

  /**
   * Runs once, at a point in time.
   *
   * @param at the due time
   * @return the timing
   */
  public static When at(Instant at) {
    return new When(ScheduleSpec.newBuilder().setAtMs(at.toEpochMilli()).build());
  }

  /**
   * Runs once, after a delay that is counted from the creation of the schedule.
   *
   * @param delay the delay
   * @return the timing
   */
  public static When after(Duration delay) {
    return new When(ScheduleSpec.newBuilder().setDelayMs(millis("a delay", delay)).build());
  }

  /**
   * Runs at a fixed interval, counted from {@link #withStart} or from the creation of the schedule.
   *
   * @param interval the interval, at least 100 ms
   * @return the timing
   */
  public static When every(Duration interval) {
    return new When(ScheduleSpec.newBuilder().setIntervalMs(millis("an interval", interval)).build());
  }

  /**
   * Runs at an interval of calendar months. The day of the month and the time come from
   * {@link #withStart}, or else from the schedule's creation time. In a month without that day, the
   * schedule runs on the last day.
   *
   * @param months the number of months, at least 1
   * @return the timing
   */
  public static When everyMonths(int months) {
    return new When(ScheduleSpec.newBuilder().setIntervalMonths(months).build());
  }

  /**
   * Runs according to a cron expression, in UTC unless {@link #withZone} is used.
   *
   * @param line the cron expression: five fields, six fields with seconds first, or one of @hourly, @daily, @weekly,
   *     @monthly, @yearly
   * @return the timing
   */
  public static When cron(String line) {
    return new When(ScheduleSpec.newBuilder().setCron(line).build());
  }

  /**
   * Sets the time zone for a cron expression or a monthly interval. If a clock change skips the due time, the schedule
   * runs at the first instant after the gap. If a clock change repeats the due time, the schedule runs only the first
   * time.
   *
   * @param zone the time zone, for example {@code ZoneId.of("Europe/Berlin")}
   * @return the modified timing
   */
  public When withZone(ZoneId zone) {
    return new When(spec.toBuilder().setTimeZone(zone.getId()).build());
  }

  /**
   * Delays each run by a uniformly distributed amount.
   *
   * @param jitter the maximum delay
   * @return the modified timing
   */
  public When withJitter(Duration jitter) {
    return new When(spec.toBuilder().setJitterMs(millis("jitter", jitter)).build());
  }

  /**
   * Sets what happens when a run is due while the previous run is still in progress.
   *
   * @param overlap the policy; {@link Overlap#SKIP} by default
   * @return the modified timing
   */
  public When withOverlap(Overlap overlap) {
    return new When(
        spec.toBuilder().setOverlap(io.callboard.control.v1.Overlap.forNumber(overlap.ordinal() + 1)).build());
  }

  /**
   * Sets how late a run may start, for example after an outage. A run that is later than this is
   * skipped and counted as missed.
   *
   * <p>By default, a late run may start until the next run is due or one minute has passed, whichever is later. A
   * one-time schedule has no default limit.
   *
   * @param window the maximum lateness
   * @return the modified timing
   */
  public When withCatchUp(Duration window) {
    return new When(spec.toBuilder().setCatchupWindowMs(millis("a catch-up window", window)).build());
  }

  /**
   * Prevents runs before a point in time.
   *
   * @param start the earliest time of a run
   * @return the modified timing
   */
  public When withStart(Instant start) {
    return new When(spec.toBuilder().setStartsAtMs(start.toEpochMilli()).build());
  }

  /**
   * Prevents runs after a point in time.
   *
   * @param end the latest time of a run
   * @return the modified timing
   */
  public When withEnd(Instant end) {
    return new When(spec.toBuilder().setEndsAtMs(end.toEpochMilli()).build());
  }

  /**
   * Ends the schedule after a number of runs.
   *
   * @param firings the number of runs; 0 for no limit
   * @return the modified timing
   */
  public When withMaxFirings(long firings) {
    return new When(spec.toBuilder().setMaxFirings(firings).build());
  }

  /**
   * Returns the due time of a schedule that runs once at a point in time.
   *
   * @return the time, or empty for other schedules
   */
  public Optional<Instant> at() {
    return spec.hasAtMs() ? Optional.of(Instant.ofEpochMilli(spec.getAtMs())) : Optional.empty();
  }

  /**
   * Returns the interval of a fixed-interval schedule.
   *
   * @return the interval, or empty for other schedules
   */
  public Optional<Duration> interval() {
    return spec.hasIntervalMs() ? Optional.of(Duration.ofMillis(spec.getIntervalMs())) : Optional.empty();
  }

  /**
   * Returns the expression of a cron schedule.
   *
   * @return the expression, or empty for other schedules
   */
  public Optional<String> cron() {
    return spec.hasCron() ? Optional.of(spec.getCron()) : Optional.empty();
  }

  private static long millis(String what, Duration duration) {
    if (duration.isNegative()) {
      throw new IllegalArgumentException(what + " must not be negative, got " + duration);
    }
    return duration.toMillis();
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof When when && when.spec.equals(spec);
  }

  @Override
  public int hashCode() {
    return spec.hashCode();
  }

  /** Returns the fields that are set, as text. */
  @Override
  public String toString() {
    return spec.toString();
  }
}
