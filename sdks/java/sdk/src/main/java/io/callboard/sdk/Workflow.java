package io.callboard.sdk;

import io.callboard.host.v1.CallOperation;
import io.callboard.host.v1.SignalOperation;
import io.callboard.host.v1.SleepOperation;
import io.callboard.host.v1.StepOperation;
import io.callboard.host.v1.WorkflowEmpty;
import io.callboard.host.v1.WorkflowRequest;
import io.callboard.host.v1.WorkflowResponse;
import io.callboard.sdk.internal.CapturedValues;
import io.callboard.sdk.internal.StepArgument;
import io.callboard.sdk.internal.StaleObjects;
import io.callboard.sdk.internal.StepValues;
import io.callboard.sdk.internal.Wire;
import io.callboard.sdk.internal.WorkflowExecution;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/**
 * The handle with which a workflow function performs its operations. Each needs a name that is unique within the run.
 *
 * <p>Operations block and ignore interrupts. Use {@link #async} for concurrency. When the node suspends the run, they
 * throw an {@link Error} that releases the thread, so {@code finally} blocks run although the run has not ended.
 *
 * @param <I> the workflow's input
 */
public final class Workflow<I> {
  /** The code of a step or of a race's branch. */
  @FunctionalInterface
  public interface Body<A, T> {
    T run(A argument) throws Exception;
  }

  /** The code of a step that takes an argument. */
  @FunctionalInterface
  public interface ArgumentBody<A, T> {
    T run(StepContext step, A argument) throws Exception;
  }

  /** The code of a step without a result. */
  @FunctionalInterface
  public interface VoidBody {
    void run(StepContext step) throws Exception;
  }

  /** The branch that has won a race, and its result. */
  public record Winner<T>(String name, T value) {}

  private static final StepOptions<Void> NO_RESULT = StepOptions.of(WorkflowType.NOTHING);
  private static final Action<Object, Void> END_STREAM = Action.json("end", Object.class, Void.class);

  private final WorkflowExecution execution;
  private final Codec<I> input;
  private final String prefix;
  private final boolean shielded;

  Workflow(WorkflowExecution execution, Codec<I> input, String prefix, boolean shielded) {
    this.execution = execution;
    this.input = input;
    this.prefix = prefix;
    this.shielded = shielded;
  }

  /** Returns the run's id. */
  public String id() {
    return execution.self().key();
  }

  /** Runs a step that has no result. */
  public void step(String name, VoidBody body) {
    runStep(name, NO_RESULT.settings.toBuilder().setCaptured(CapturedValues.describe(body)), NO_RESULT, step -> {
      body.run(step);
      return null;
    });
  }

  /** Runs a step, and stores its result as JSON or as a protobuf message. */
  public <T> T step(String name, Class<T> result, Body<StepContext, T> body) {
    return step(name, StepOptions.of(result), body);
  }

  /** Runs a step with a retry policy, a timeout, a limit or a compensation. */
  public <T> T step(String name, StepOptions<T> options, Body<StepContext, T> body) {
    return runStep(name, options.settings.toBuilder().setCaptured(CapturedValues.describe(body)), options, body);
  }

  /** Runs a step with an argument. The journal keeps its fingerprint, and a replay with another argument blocks the run. */
  public <A, T> T step(String name, Class<T> result, A argument, ArgumentBody<A, T> body) {
    return step(name, StepOptions.of(result), argument, body);
  }

  /** Runs a step with settings and an argument. */
  public <A, T> T step(String name, StepOptions<T> options, A argument, ArgumentBody<A, T> body) {
    StepArgument<A> stored = new StepArgument<>(argument);
    StepOperation.Builder settings = options.settings.toBuilder().setArguments(stored.digest()).setCaptured(CapturedValues.describe(body));
    return runStep(name, settings, options, stored.bind(execution, prefix + name, body));
  }

  private <T> T runStep(String name, StepOperation.Builder settings, StepOptions<T> options, Body<StepContext, T> body) {
    WorkflowRequest.Builder request = operation(name).setStep(settings);
    if (options.undo != null) {
      execution.onUndo(request, options.codec, (undo, result) ->
          root().step(undo.getName(), step -> options.undo.run(result, step.undoing(undo.getIdempotencyKey()))));
    }
    return execution.step(request, options.codec, body);
  }

  /** Waits for a duration. */
  public void sleep(String name, Duration duration) {
    execution.request(operation(name).setSleep(SleepOperation.newBuilder().setDurationMs(millis(duration))));
  }

  /** Waits until a time. */
  public void sleepUntil(String name, Instant time) {
    execution.request(operation(name).setSleep(SleepOperation.newBuilder().setUntilMs(time.toEpochMilli())));
  }

  /** Stores the current time, so that a replay sees the same one. */
  public Instant now(String name) {
    return Instant.ofEpochMilli(execution.request(operation(name).setSleep(SleepOperation.newBuilder())).getEndedAtMs());
  }

  /** Waits for a signal. The operation has the signal's name, so use a scope to wait for the same signal again. */
  public <T> T signal(Signal<T> signal) {
    return receive(signal).value();
  }

  /** Waits for a signal, and returns its value together with its sender. */
  public <T> Signal.Received<T> receive(Signal<T> signal) {
    return receive(signal, SignalOperation.newBuilder()).orElseThrow();
  }

  /** Waits for a signal. The result is empty if none arrives in time. */
  public <T> Optional<Signal.Received<T>> signal(Signal<T> signal, Duration timeout) {
    return receive(signal, SignalOperation.newBuilder().setTimeoutMs(millis(timeout)));
  }

  /** Calls an actor exactly once, and returns its reply. */
  public <O> O call(String name, ActorCall<?, O> call) {
    return call(name, call, null);
  }

  /** Calls an actor. {@code undo} returns the compensating call or null, and gets null if the outcome is unknown. */
  public <O> O call(String name, ActorCall<?, O> call, Function<O, ActorCall<?, ?>> undo) {
    return reply(operation(name).setCall(message(call)), call.action().output(), undo);
  }

  /** Calls an actor exactly once, without waiting for its reply. */
  public void tell(String name, ActorCall<?, ?> call) {
    execution.request(operation(name).setTell(message(call)));
  }

  /** Ends a resumable stream, after the last step that writes to it. */
  public void endStream(String name, StreamType<?> type, String key) {
    endStream(name, type, key, null);
  }

  /** Ends a resumable stream. An error that is not null marks the stream as failed, and readers receive it. */
  public void endStream(String name, StreamType<?> type, String key, String error) {
    tell(name, ActorId.of(type.name(), key).action(END_STREAM).with(error == null ? Map.of() : Map.of("error", error)));
  }

  /** Starts another run, whose id the node chooses, and returns its result. */
  public <A, O> O child(String name, WorkflowType<A, O> type, A argument) {
    return child(name, type, argument, "", null);
  }

  /** Runs a child with an id, which may be empty, and a compensation as in {@code call}, which may be null. */
  public <A, O> O child(String name, WorkflowType<A, O> type, A argument, String id, Function<O, ActorCall<?, ?>> undo) {
    CallOperation.Builder start = message(type.startCall(id, argument)).clearAction();
    execution.checkInput("the input of the child " + type.name(), type.input(), argument, start.getPayload());
    return reply(operation(name).setChild(start), type.result(), undo);
  }

  /**
   * Starts a branch, and returns when it first waits. Only one branch runs at a time, in the same order in every replay.
   * Their steps run in parallel. Cancelling the future stops the branch and the branches that it has started: their
   * operations fail with OPERATION_STOPPED, unless they are shielded. Cancelling a dependent stage does not stop it.
   */
  public <T> CompletableFuture<T> async(Callable<T> branch) {
    execution.checkOutsideStep("async");
    return execution.branches().start(StaleObjects.watch(branch));
  }

  /** Returns the results of all branches. It throws the first exception at once, and the other branches keep running. */
  public <T> List<T> all(List<CompletableFuture<T>> branches) throws Exception {
    execution.checkOutsideStep("all");
    execution.branches().awaitAll(branches);
    return branches.stream().map(CompletableFuture::join).toList();
  }

  /** Returns the index of the branch that ends first. The others keep running. */
  public int first(List<? extends CompletableFuture<?>> branches) {
    execution.checkOutsideStep("first");
    if (branches.isEmpty()) {
      throw new IllegalArgumentException("first needs at least one branch");
    }
    return execution.branches().first(branches);
  }

  /** Runs the branches, and stops the others when one has ended. Each branch must use the handle that it receives. */
  public <T> Winner<T> race(String name, Map<String, Body<Workflow<I>, T>> branches) throws Exception {
    if (branches.isEmpty()) {
      throw new IllegalArgumentException("the race \"" + prefix + name + "\" needs at least one branch");
    }
    Map<String, CompletableFuture<T>> outcomes = new TreeMap<>();
    List<CompletableFuture<String>> reports = new ArrayList<>();
    // The order of Map.of differs between processes.
    new TreeMap<>(branches).forEach((key, body) -> {
      CompletableFuture<T> outcome = new CompletableFuture<>();
      outcomes.put(key, outcome);
      reports.add(async(() -> {
        WorkflowExecution.complete(outcome, () -> body.run(scope(name + "/" + key)));
        return execution.request(operation(name).setRaceBranch(key)).getWinner();
      }));
    });
    String winner = WorkflowExecution.join(reports.get(execution.branches().awaitAny(reports)));
    if (!outcomes.containsKey(winner)) {
      throw new IllegalStateException("the race \"" + prefix + name + "\" lacks its stored winner, the branch \"" + winner + "\"");
    }
    Iterator<CompletableFuture<String>> inKeyOrder = reports.iterator();
    outcomes.forEach((key, outcome) -> {
      CompletableFuture<String> report = inKeyOrder.next();
      if (!key.equals(winner)) {
        execution.branches().onLostRace(report, prefix + name + "/" + key, outcome);
      }
    });
    return new Winner<>(winner, execution.branches().join(outcomes.get(winner)));
  }

  /** Waits for a permit, which the run holds until it releases it or ends. */
  public void limit(String name, Limit limit) {
    execution.request(operation(name).setPermit(limit.message()));
  }

  /** Returns the permit of the earlier {@link #limit} with this name in this scope. */
  public void release(String name) {
    execution.post("release", operation(name).setRelease(WorkflowEmpty.newBuilder()));
  }

  /** Sets the run's custom status, which is JSON or a protobuf message of at most 16 KiB. Null clears it. */
  public void setStatus(Object value) {
    execution.post("setStatus", operation("setStatus").clearName().setCustomStatus(StepValues.small("status", value)));
  }

  /** Returns false for a run that passed this point before the code had this operation. */
  public boolean patched(String name) {
    return execution.patched(operation(name).setPatch(WorkflowEmpty.newBuilder()));
  }

  /** Starts the function again with an empty journal. It never returns; write {@code return wf.restart(next)}. */
  public <T> T restart(I next) {
    var payload = execution.encode(input, next);
    execution.checkInput("the input of the restart", input, next, payload);
    execution.request(operation("restart").clearName().setRestart(payload));
    throw new IllegalStateException("the node answered a restart instead of ending the execution");
  }

  /** Returns a handle that prefixes the names of its operations with {@code NAME/}. */
  public Workflow<I> scope(String name) {
    return new Workflow<>(execution, input, prefix + name + "/", shielded);
  }

  /** Returns a handle whose operations also run after a cancellation. */
  public Workflow<I> shielded() {
    return new Workflow<>(execution, input, prefix, true);
  }

  /** The protocol's durations are unsigned, so a negative one would mean an endless wait. */
  static long millis(Duration duration) {
    return Math.max(0, duration.toMillis());
  }

  /** Returns the handle for compensations, whose names the node chooses. */
  private Workflow<I> root() {
    return new Workflow<>(execution, input, "", false);
  }

  private WorkflowRequest.Builder operation(String name) {
    execution.checkOutsideStep(name);
    return WorkflowRequest.newBuilder().setName(prefix + name).setShielded(shielded);
  }

  private <T> Optional<Signal.Received<T>> receive(Signal<T> signal, SignalOperation.Builder wait) {
    WorkflowRequest.Builder request = operation(signal.name()).setSignal(wait.setSignal(signal.name()));
    WorkflowResponse response = execution.request(request);
    if (response.hasTimedOut()) {
      return Optional.empty();
    }
    T value = execution.restore(request, signal.codec(), response.getValue());
    execution.checkDefaults("the signal \"" + signal.name() + "\"", signal.codec(), response.getValue(), value);
    return Optional.of(new Signal.Received<>(value, response.getSender()));
  }

  private <O> O reply(WorkflowRequest.Builder request, Codec<O> codec, Function<O, ActorCall<?, ?>> undo) {
    if (undo != null) {
      execution.onUndo(request, codec, (instruction, result) -> {
        ActorCall<?, ?> call = undo.apply(result);
        if (call == null) {
          root().step(instruction.getName(), step -> {});
        } else {
          execution.request(root().operation(instruction.getName()).setCall(message(call)));
        }
      });
    }
    return execution.restore(request, codec, execution.request(request).getValue());
  }

  private <A> CallOperation.Builder message(ActorCall<A, ?> call) {
    return CallOperation.newBuilder()
        .setTarget(Wire.actorId(call.target(), ""))
        .setAction(call.action().name())
        .setPayload(execution.encodeArgument(call.action().input(), call.argument()))
        .putAllMetadata(call.metadata());
  }
}
