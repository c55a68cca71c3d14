package io.callboard.sdk;

import com.google.protobuf.Descriptors.ServiceDescriptor;
import io.callboard.type.v1.SignalWithStart;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * A workflow without its code. Callers need only this.
 *
 * @param signals the signals; if the list is empty, a run accepts signals of any name
 * @param retention how long a finished run is kept: at least 10 minutes, or zero for 30 days
 * @param service the protobuf service that declares the workflow, or null
 * @param comments the comments of the proto file, keyed by full name
 * @param tool the tool that starts a run, or null
 * @param callHistory the settings of the call history, or null to record no calls
 */
public record WorkflowType<I, O>(
    String name, Codec<I> input, Codec<O> result, List<Signal<?>> signals, Duration retention, ServiceDescriptor service,
    Map<String, String> comments, Tool tool, CallHistory callHistory) {
  static final Codec<Void> NOTHING = Codecs.json(Void.class);
  private static final Codec<WorkflowRun.Started> STARTED = Codecs.json(WorkflowRun.Started.class);

  /** Describes a workflow whose input and result are JSON or protobuf messages. */
  public static <I, O> WorkflowType<I, O> of(String name, Class<I> input, Class<O> result) {
    return of(name, Codecs.of(input), Codecs.of(result));
  }

  /** Describes a workflow with these codecs. */
  public static <I, O> WorkflowType<I, O> of(String name, Codec<I> input, Codec<O> result) {
    return new WorkflowType<>(name, input, result, List.of(), Duration.ZERO, null, Map.of(), null, null);
  }

  /** Declares the signals. A run then rejects all others. */
  public WorkflowType<I, O> withSignals(Signal<?>... declared) {
    return new WorkflowType<>(name, input, result, List.of(declared), retention, service, comments, tool, callHistory);
  }

  /** Sets how long a finished run is kept. */
  public WorkflowType<I, O> withRetention(Duration duration) {
    return new WorkflowType<>(name, input, result, signals, duration, service, comments, tool, callHistory);
  }

  /** Makes the workflow a tool of the node's MCP endpoint. */
  public WorkflowType<I, O> withTool(Tool offered) {
    return new WorkflowType<>(name, input, result, signals, retention, service, comments, offered, callHistory);
  }

  /** Makes the node store a record of each action that changes a run. */
  public WorkflowType<I, O> withCallHistory(CallHistory calls) {
    return new WorkflowType<>(name, input, result, signals, retention, service, comments, tool, calls);
  }

  /** Sets the protobuf service that declares the workflow. */
  public WorkflowType<I, O> withService(ServiceDescriptor descriptor) {
    return new WorkflowType<>(name, input, result, signals, retention, descriptor, comments, tool, callHistory);
  }

  /** Sets the comments of the proto file, as pairs of a full name and a text. */
  public WorkflowType<I, O> withComments(String... pairs) {
    Map<String, String> texts = new HashMap<>();
    for (int i = 0; i < pairs.length; i += 2) {
      texts.put(pairs[i], pairs[i + 1]);
    }
    return new WorkflowType<>(name, input, result, signals, retention, service, Map.copyOf(texts), tool, callHistory);
  }

  /** Adds the function. Pass the definition to {@link Host.Builder#workflow}. */
  public WorkflowDefinition<I, O> define(WorkflowDefinition.Body<I, O> function) {
    return new WorkflowDefinition<>(this, function);
  }

  /** Describes the call that starts a run, for a tell or a schedule. */
  public ActorCall<I, WorkflowRun.Started> startCall(String id, I value) {
    return ActorId.of(name, id).action(new Action<>("start", input, STARTED)).with(value);
  }

  /** Describes the call that sends a signal, and first starts the run unless it exists. */
  public <T> ActorCall<SignalWithStart, WorkflowRun.Started> signalWithStartCall(String id, Signal<T> signal, T value, I argument) {
    var request = SignalWithStart.newBuilder().setSignal(signal.name()).setValue(signal.codec().encode(value)).setInput(input.encode(argument));
    return ActorId.of(name, id).action(new Action<>("signalWithStart", Codecs.of(SignalWithStart.class), STARTED)).with(request.build());
  }

  /** Describes the call that sends a signal, for a tell or a schedule. */
  public <T> ActorCall<T, Void> signalCall(String id, Signal<T> signal, T value) {
    return ActorId.of(name, id).action(new Action<>("signal." + signal.name(), signal.codec(), NOTHING)).with(value);
  }
}
