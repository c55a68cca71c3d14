package io.callboard.sdk;

import io.callboard.control.v1.CreateScheduleRequest;
import io.callboard.control.v1.DeleteScheduleRequest;
import io.callboard.control.v1.GetScheduleRequest;
import io.callboard.control.v1.ListSchedulesRequest;
import io.callboard.control.v1.ListSchedulesResponse;
import io.callboard.control.v1.PauseScheduleRequest;
import io.callboard.control.v1.PreviewScheduleRequest;
import io.callboard.control.v1.ResumeScheduleRequest;
import io.callboard.control.v1.ScheduleSpec;
import io.callboard.control.v1.SchedulesServiceMethods;
import io.callboard.control.v1.TriggerScheduleRequest;
import io.callboard.control.v1.UpdateScheduleRequest;
import io.callboard.sdk.internal.JsonValues;
import io.callboard.sdk.internal.Pages;
import io.callboard.sdk.internal.Queries;
import io.callboard.sdk.internal.RequestIds;
import io.callboard.sdk.internal.Wire;
import io.callboard.sdk.internal.json.InvalidValueException;
import io.callboard.type.v1.Payload;
import java.time.Instant;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;

/**
 * Manages the schedules of a client's system. All methods block until the node responds, retry when that is safe, and
 * throw {@link CallException} on failure.
 */
public final class Schedules {
  private final Queries queries;
  private final String system;

  Schedules(Queries queries, String system) {
    this.queries = queries;
    this.system = system;
  }

  /**
   * Creates a schedule. Has no effect if an identical schedule with this name exists.
   *
   * @param name the name of the schedule, unique within the system
   * @param call the call to make
   * @param when the timing of the schedule
   * @return the schedule
   */
  public Schedule create(String name, ActorCall<?, ?> call, When when) {
    return create(name, call, when, false, false);
  }

  /**
   * Creates a schedule with a generated name.
   *
   * @param call the call to make
   * @param when the timing of the schedule
   * @return the schedule
   */
  public Schedule create(ActorCall<?, ?> call, When when) {
    return create(RequestIds.next(System.currentTimeMillis()), call, when, false, false);
  }

  /**
   * Creates a paused schedule. Has no effect if an identical schedule with this name exists.
   *
   * @param name the name of the schedule, unique within the system
   * @param call the call to make
   * @param when the timing of the schedule
   * @return the schedule
   */
  public Schedule createPaused(String name, ActorCall<?, ?> call, When when) {
    return create(name, call, when, true, false);
  }

  /**
   * Creates a schedule, or replaces the existing schedule with this name. A delay set with
   * {@link When#after} is counted from now. Use this method to set a reminder without checking
   * whether one exists.
   *
   * @param name the name of the schedule, unique within the system
   * @param call the call to make
   * @param when the timing of the schedule
   * @return the schedule
   */
  public Schedule createOrReplace(String name, ActorCall<?, ?> call, When when) {
    return create(name, call, when, false, true);
  }

  private Schedule create(
      String name, ActorCall<?, ?> call, When when, boolean paused, boolean replace) {
    CreateScheduleRequest request =
        CreateScheduleRequest.newBuilder()
            .setSystem(system)
            .setName(Objects.requireNonNull(name, "name"))
            .setSpec(spec(call, when))
            .setPaused(paused)
            .setReplace(replace)
            .setRequestId(RequestIds.next(System.currentTimeMillis()))
            .build();
    return schedule(queries.ask(SchedulesServiceMethods.CREATE_SCHEDULE, request).getSchedule());
  }

  /**
   * Changes the call and timing of a schedule. Its counters are kept.
   *
   * @param name the name of the schedule
   * @param call the new call
   * @param when the new timing
   * @return the schedule
   */
  public Schedule update(String name, ActorCall<?, ?> call, When when) {
    return update(name, call, when, 0);
  }

  /**
   * Changes the call and timing of a schedule, unless another update happened first.
   *
   * @param name the name of the schedule
   * @param call the new call
   * @param when the new timing
   * @param ifGeneration the expected {@link Schedule#generation}; 0 to skip the check
   * @return the schedule
   */
  public Schedule update(String name, ActorCall<?, ?> call, When when, long ifGeneration) {
    UpdateScheduleRequest request =
        UpdateScheduleRequest.newBuilder()
            .setSystem(system)
            .setName(name)
            .setSpec(spec(call, when))
            .setIfGeneration(ifGeneration)
            .build();
    return schedule(queries.ask(SchedulesServiceMethods.UPDATE_SCHEDULE, request).getSchedule());
  }

  /**
   * Returns a schedule by name.
   *
   * @param name the name of the schedule
   * @return the schedule
   */
  public Schedule get(String name) {
    GetScheduleRequest request = GetScheduleRequest.newBuilder().setSystem(system).setName(name).build();
    return schedule(queries.ask(SchedulesServiceMethods.GET_SCHEDULE, request).getSchedule());
  }

  /**
   * Lists the schedules of the system, sorted by name. The stream fetches pages lazily.
   *
   * @param prefix a prefix that names must start with; empty for all schedules
   * @return the schedules
   */
  public Stream<Schedule> list(String prefix) {
    return Pages.stream(
        "",
        token -> {
          ListSchedulesResponse page =
              queries.ask(
                  SchedulesServiceMethods.LIST_SCHEDULES,
                  ListSchedulesRequest.newBuilder()
                      .setSystem(system)
                      .setNamePrefix(prefix)
                      .setPageToken(token)
                      .build());
          List<Schedule> items = page.getSchedulesList().stream().map(this::schedule).toList();
          return new Pages.Page<>(items, Pages.more(page.getNextPageToken()));
        });
  }

  /**
   * Pauses a schedule until it is resumed.
   *
   * @param name the name of the schedule
   * @return the schedule
   */
  public Schedule pause(String name) {
    PauseScheduleRequest request = PauseScheduleRequest.newBuilder().setSystem(system).setName(name).build();
    return schedule(queries.ask(SchedulesServiceMethods.PAUSE_SCHEDULE, request).getSchedule());
  }

  /**
   * Resumes a paused schedule. Runs that were due during the pause count as missed.
   *
   * @param name the name of the schedule
   * @return the schedule
   */
  public Schedule resume(String name) {
    ResumeScheduleRequest request = ResumeScheduleRequest.newBuilder().setSystem(system).setName(name).build();
    return schedule(queries.ask(SchedulesServiceMethods.RESUME_SCHEDULE, request).getSchedule());
  }

  /**
   * Runs a schedule immediately, in addition to its regular runs. This also works while the schedule is paused.
   *
   * @param name the name of the schedule
   * @return the schedule
   */
  public Schedule trigger(String name) {
    TriggerScheduleRequest request =
        TriggerScheduleRequest.newBuilder()
            .setSystem(system)
            .setName(name)
            .setRequestId(RequestIds.next(System.currentTimeMillis()))
            .build();
    return schedule(queries.ask(SchedulesServiceMethods.TRIGGER_SCHEDULE, request).getSchedule());
  }

  /**
   * Deletes a schedule. A run that was already sent to its actor still completes.
   *
   * @param name the name of the schedule
   */
  public void delete(String name) {
    DeleteScheduleRequest request =
        DeleteScheduleRequest.newBuilder()
            .setSystem(system)
            .setName(name)
            .setRequestId(RequestIds.next(System.currentTimeMillis()))
            .build();
    queries.ask(SchedulesServiceMethods.DELETE_SCHEDULE, request);
  }

  /**
   * Returns the next times at which a schedule would run. Does not create the schedule.
   *
   * @param call the call to make
   * @param when the timing of the schedule
   * @param count how many due times to return, at most 1,000; 0 for the default of 5
   * @return the times, without jitter; fewer than {@code count} if the schedule would end earlier
   */
  public List<Instant> preview(ActorCall<?, ?> call, When when, int count) {
    return preview(call, when, count, Instant.EPOCH);
  }

  /**
   * Returns the times after a given instant at which a schedule would run. Does not create the schedule.
   *
   * @param call the call to make
   * @param when the timing of the schedule
   * @param count how many due times to return, at most 1,000; 0 for the default of 5
   * @param after the instant to start from
   * @return the times, without jitter; fewer than {@code count} if the schedule would end earlier
   */
  public List<Instant> preview(ActorCall<?, ?> call, When when, int count, Instant after) {
    PreviewScheduleRequest request =
        PreviewScheduleRequest.newBuilder()
            .setSpec(spec(call, when))
            .setCount(count)
            .setAfterMs(after.toEpochMilli())
            .build();
    return queries.ask(SchedulesServiceMethods.PREVIEW_SCHEDULE, request).getTimesMsList().stream()
        .map(Instant::ofEpochMilli)
        .toList();
  }

  private <I> ScheduleSpec spec(ActorCall<I, ?> call, When when) {
    ScheduleSpec.Builder spec =
        when.spec().toBuilder()
            .setTarget(Wire.actorId(call.target(), system))
            .setAction(call.action().name())
            .putAllMetadata(call.metadata());
    Payload payload = InvalidValueException.encode(call.action().input(), call.argument(), "argument");
    if (!payload.getContentType().isEmpty()) {
      spec.setPayload(payload);
    }
    return spec.build();
  }

  private Schedule schedule(io.callboard.control.v1.Schedule from) {
    ScheduleSpec spec = from.getSpec();
    return new Schedule(
        from.getSystem().isEmpty() ? system : from.getSystem(),
        from.getName(),
        Wire.actorId(spec.getTarget()),
        spec.getAction(),
        spec.hasJson() ? JsonValues.payload(spec.getJson()) : spec.getPayload(),
        spec.getMetadataMap(),
        When.of(spec),
        from.getPaused(),
        from.getGeneration(),
        Wire.time(from.getNextMs()),
        from.getFired(),
        from.getMissed(),
        from.getFailed(),
        Wire.time(from.getLastFiredMs()),
        from.getLastError().isEmpty() ? Optional.empty() : Optional.of(from.getLastError()),
        Wire.time(from.getCreatedMs()));
  }
}
