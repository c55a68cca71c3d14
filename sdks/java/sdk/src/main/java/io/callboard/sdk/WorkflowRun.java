package io.callboard.sdk;

import com.fasterxml.jackson.databind.JsonNode;
import io.callboard.sdk.internal.StepValues;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.type.v1.SignalWithStart;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Predicate;

/** One run of a workflow. Create the handle with {@link Client#workflow}. Its methods throw {@link CallException}. */
public final class WorkflowRun<I, O> {
  /** The reply to a start. {@code created} is false if the run already existed. */
  public record Started(String id, String status, boolean created) {}

  /**
   * The progress of a run. Times are Unix milliseconds, and absent values are null.
   *
   * @param status running, blocked, compensating, completed, failed, cancelled or terminated
   * @param reason why the run is blocked, or why it did not complete
   * @param customStatus the value that the function has set, as JSON or ProtoJSON
   * @param unreadSignals the number of signals that the function has not received, by name
   * @param failing whether a step keeps failing
   */
  public record Status(
      String id, String status, long startedAt, Long finishedAt, List<Waiting> waiting, String reason, JsonNode customStatus,
      List<Warning> warnings, Map<String, Integer> unreadSignals, boolean failing) {
    /** Replaces absent collections with empty ones. */
    public Status {
      customStatus = customStatus == null || customStatus.isNull() ? null : customStatus;
      warnings = warnings == null ? List.of() : warnings;
      unreadSignals = unreadSignals == null ? Map.of() : unreadSignals;
    }

    /** Describes a run without a custom status, warnings or unread signals. */
    public Status(String id, String status, long startedAt, Long finishedAt, List<Waiting> waiting, String reason) {
      this(id, status, startedAt, finishedAt, waiting, reason, null, null, null, false);
    }
  }

  /** Code that a replay may not repeat. */
  public record Warning(String reason, String message) {}

  /** The state of a watched run. {@code customStatus} is null if the function has set none. */
  public record Update<T>(String status, T customStatus) {}

  /** An operation that has not ended. */
  public record Waiting(String name, String kind, String state, Long dueAt) {}

  private static final Action<Void, Status> STATUS = Action.json("status", Void.class, Status.class);
  private static final Action<Object, Void> CANCEL = Action.json("cancel", Object.class, Void.class);
  private static final Set<String> UNFINISHED = Set.of("running", "blocked", "compensating");
  /** The timeout of each request of a long wait. */
  private static final long POLL_MS = 30_000;

  private final Client client;
  private final WorkflowType<I, O> type;
  private final ActorId id;
  private final CallOptions options;

  WorkflowRun(Client client, WorkflowType<I, O> type, String id, CallOptions options) {
    this.client = client;
    this.type = type;
    this.id = ActorId.of(type.name(), id);
    this.options = options;
  }

  /** Returns a handle whose calls have these options. */
  public WorkflowRun<I, O> with(CallOptions callOptions) {
    return new WorkflowRun<>(client, type, id.key(), callOptions);
  }

  /** Starts the run. A repeated start changes nothing, and a start with another input fails with RUN_CONFLICT. */
  public Started start(I input) {
    return client.call(id, type.startCall(id.key(), input).action(), input, options);
  }

  /** Starts the run, and waits like {@link #result}. */
  public O run(I input) {
    return await(new Action<>("run", type.input(), type.result()), input);
  }

  /** Waits for the run's result or error. Unless the handle's options have a timeout, the wait has no limit. */
  public O result() {
    return await(new Action<>("result", WorkflowType.NOTHING, type.result()), null);
  }

  /** Returns the run's status, and the operations that it waits for. */
  public Status status() {
    return client.call(id, STATUS, null, options);
  }

  /** Sends a signal, which the run keeps until its function waits for it. */
  public <T> void signal(Signal<T> signal, T value) {
    client.call(id, type.signalCall(id.key(), signal, value).action(), value, options);
  }

  /** Sends a signal, and first starts the run unless it exists. An existing run ignores the input. */
  public <T> Started signalWithStart(Signal<T> signal, T value, I input) {
    ActorCall<SignalWithStart, Started> call = type.signalWithStartCall(id.key(), signal, value, input);
    return client.call(id, call.action(), call.argument(), options);
  }

  /** Returns the value that the function has set with {@link Workflow#setStatus}, or null. */
  public <T> T customStatus(Class<T> value) {
    return client.call(id, new Action<>("customStatus", WorkflowType.NOTHING, StepValues.nullable(Codecs.of(value))), null, options);
  }

  /**
   * Passes the run's state to the listener once the run exists, and again after changes. It may skip intermediate values.
   * Returns when the run has finished, or when the listener returns false.
   */
  public <T> void watch(Class<T> value, Predicate<Update<T>> listener) {
    Codec<Update<T>> rows = Codecs.json(ExactJson.MAPPER.getTypeFactory().constructParametricType(Update.class, value));
    Query<Object, Update<T>> query = Query.of(type.name(), "runStatus", Codecs.json(Object.class), rows);
    try (var pages = client.watch(query, Map.of("id", id.key()), QueryOptions.DEFAULT.withCall(options))) {
      for (Page<Update<T>> page : pages) {
        if (page.rows().stream().anyMatch(update -> !listener.test(update) || !UNFINISHED.contains(update.status()))) {
          return;
        }
      }
    }
  }

  /** Cancels the run, without waiting for its compensations. */
  public void cancel(String reason) {
    client.call(id, CANCEL, Map.of("reason", reason), options);
  }

  private <A> O await(Action<A, O> action, A argument) {
    long timeoutMs = options.timeout().map(Duration::toMillis).orElse(Long.MAX_VALUE);
    long started = System.nanoTime();
    long leftMs = timeoutMs;
    while (true) {
      try {
        // A query is outside the actor's call order, so a signal does not queue behind this wait.
        return client.callQuery(id, action, argument, options.withTimeout(Duration.ofMillis(Math.min(leftMs, POLL_MS))));
      } catch (CallException e) {
        leftMs = timeoutMs - (System.nanoTime() - started) / 1_000_000;
        boolean fromRun = e.fromActor() || e.metadata().containsKey("operation");
        if (!e.reason().equals("DEADLINE_EXCEEDED") || fromRun || leftMs <= 0) {
          throw e;
        }
      }
    }
  }
}
