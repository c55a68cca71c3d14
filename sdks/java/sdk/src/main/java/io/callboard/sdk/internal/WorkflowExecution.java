package io.callboard.sdk.internal;

import io.callboard.host.v1.Cancelled;
import io.callboard.host.v1.HostFrame;
import io.callboard.host.v1.StepAttempt;
import io.callboard.host.v1.StepUpdate;
import io.callboard.host.v1.Turn;
import io.callboard.host.v1.TurnResult;
import io.callboard.host.v1.UndoOperation;
import io.callboard.host.v1.WorkflowFinish;
import io.callboard.host.v1.WorkflowRequest;
import io.callboard.host.v1.WorkflowResponse;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.Codec;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.StepContext;
import io.callboard.sdk.Workflow;
import io.callboard.sdk.WorkflowType;
import io.callboard.sdk.internal.json.ContainerProperties;
import io.callboard.sdk.internal.json.JsonCodec;
import io.callboard.sdk.internal.json.UnstableDefaults;
import io.callboard.type.v1.CallError;
import io.callboard.type.v1.Payload;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Function;

/** One call of a workflow function, and its requests to the node. docs/workflow-protocol.md has the algorithm. */
public final class WorkflowExecution {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.host");
  private static final int MESSAGE_LENGTH_MAX = 4_096;
  private static final Set<String> STOPS = Set.of(WorkflowRequests.Operation.STOPPED, "RUN_CANCELLED");

  /** Unwinds the threads of an ended execution. It is an Error, so that {@code catch (Exception e)} lets it pass. */
  static final class Suspended extends Error {
    private static final long serialVersionUID = 1L;

    Suspended() {
      super("the run is suspended or has ended; do not catch this error", null, false, false);
    }
  }

  final WorkflowRequests requests;
  final ClassLoader loader;
  final ErrorOrigin errorOrigin;
  /** Confined to the event loop. */
  final Set<RunningAttempt> attempts = new HashSet<>();
  /** The lambda that calls the workflow's function. What it captures is shared by all runs. */
  Object function;
  private final SessionWorkflows owner;
  private final ActorId self;
  private final Turn turn;
  private final WorkflowBranches branches;
  private final Map<String, CompletableFuture<Boolean>> patches = new ConcurrentHashMap<>();
  private final Map<String, Consumer<UndoOperation>> compensations = new ConcurrentHashMap<>();
  /** The errors of operations. An uncaught one fails the run in its original form. */
  private final Map<Throwable, WorkflowResponse> received = Collections.synchronizedMap(new WeakHashMap<>());
  private final IncompleteErrors incomplete = new IncompleteErrors();
  private final Map<Integer, CompletableFuture<Payload>> writes = new ConcurrentHashMap<>();
  private final AtomicInteger writeIndex = new AtomicInteger(StreamWriters.WRITE_INDEX_FIRST);
  /** The thread that has requested a restart, and now runs its {@code finally} blocks. */
  private volatile Thread restartingThread;

  WorkflowExecution(SessionWorkflows owner, ActorId self, Turn turn, ErrorOrigin errorOrigin) {
    this.owner = owner;
    this.self = self;
    this.turn = turn;
    this.loader = errorOrigin.loader();
    this.errorOrigin = errorOrigin;
    this.requests =
        new WorkflowRequests(turn, request -> owner.send(HostFrame.newBuilder().setWorkflowRequest(request)), this::reportMissed, this::reportUnread);
    this.branches = new WorkflowBranches(requests, loader);
  }

  /** Returns the execution's branches. */
  public WorkflowBranches branches() {
    return branches;
  }

  /** Returns the run's address. */
  public ActorId self() {
    return self;
  }

  Turn turn() {
    return turn;
  }

  // === on the event loop ===

  /** Starts the function, which {@code bind} returns for the decoded input. */
  public <I, O> void run(WorkflowType<I, O> type, Function<I, Callable<O>> bind) {
    function = bind;
    CompletableFuture<TurnResult.Builder> outcome = new CompletableFuture<>();
    outcome.thenAccept(this::end).whenComplete((none, error) -> cancel());
    branches.startRoot(() -> complete(outcome, () -> {
      Payload payload = turn.getPayload();
      I input;
      try {
        input = type.input() instanceof JsonCodec<I> json ? json.decodeArgument(payload, onIgnored("the input")) : type.input().decode(payload);
      } catch (IllegalArgumentException e) {
        String message = "the input of " + self + " cannot be read: " + e.getMessage();
        return TurnResult.newBuilder().setError(Wire.refusal(ErrorCode.INVALID_ARGUMENT, TurnEngine.BAD_ARGUMENT, message));
      } catch (Throwable e) {
        return fail(e);
      }
      try {
        checkDefaults("the input", type.input(), payload, input);
        O value = bind.apply(input).call();
        Payload result = encode(type.result(), value);
        checkSent("the result of the child " + type.name(), type.result(), value, result, true);
        return finish(WorkflowFinish.newBuilder(), TurnResult.newBuilder().setReply(result));
      } catch (Throwable e) {
        return fail(unwrap(e));
      }
    }));
  }

  /** Removes a pending write to a stream and returns its future, or null if there is no such write. */
  CompletableFuture<Payload> removePendingWrite(int index) {
    return writes.remove(index);
  }

  /** Lets the attempts continue without the turn, which has ended. */
  void detachAttempts() {
    List.copyOf(attempts).forEach(RunningAttempt::onTurnEnded);
    requests.unstarted().forEach(step -> owner.registry.post(newUpdate(step.request.getName()).setUnstarted(step.request.getStep().getNonce())));
    writes.values().forEach(write -> write.cancel(false));
  }

  /** Suspends the execution, unless it has ended. */
  void cancel() {
    end(TurnResult.newBuilder().setCancelled(Cancelled.getDefaultInstance()));
  }

  // === on the function's threads ===

  /** Sends a request, runs the compensations that the node asks for, and returns the response or throws its error. */
  public WorkflowResponse request(WorkflowRequest.Builder request) {
    try {
      return request(request, null);
    } catch (Suspended e) {
      if (request.hasRestart()) {
        restartingThread = Thread.currentThread();
      }
      throw e;
    }
  }

  private WorkflowResponse request(WorkflowRequest.Builder request, BiConsumer<WorkflowRequests.Operation, StepAttempt> starter) {
    if (Thread.currentThread() == restartingThread && !request.getName().isEmpty()) {
      // The node accepts no more notices from this execution.
      LOG.log(System.Logger.Level.WARNING, "the operation \"" + request.getName() + "\" of " + self
          + " has not run, because a restart takes effect at once; restart after the clean-up");
    }
    while (true) {
      WorkflowResponse response = requests.exchange(new WorkflowRequests.Operation(request, starter));
      if (response.hasError()) {
        var losses = new IncompleteErrors.Losses();
        CallException error = ErrorClasses.restore(Wire.exception(response.getError()), response.getErrorClass(), errorOrigin, losses);
        ErrorClasses.chain(error).forEach(part -> received.put(part, response));
        incomplete.add(error, losses);
        if (!losses.renamed.isEmpty()) {
          // The handler's next operation may already block the run.
          requests.scheduler.locked(() -> incomplete.report(requests.notices));
        }
        if (request.getShielded()) {
          branches.unread.onShieldedError(error);
        }
        throw error;
      }
      if (!response.hasUndo()) {
        return response;
      }
      compensations.get(response.getUndo().getOf()).accept(response.getUndo());
    }
  }

  /** Runs the attempts of a step until the node sends its outcome. */
  public <T> T step(WorkflowRequest.Builder request, Codec<T> codec, Workflow.Body<StepContext, T> body) {
    request.getStepBuilder().setSendsUpdates(requests.hasUpdates());
    StepRunner<T> runner = new StepRunner<>(this, request.getName(), codec, body, new StaleObjects(body));
    Payload result = request(request, (step, attempt) -> new RunningAttempt(this, owner.registry, step, attempt).start(runner::run)).getValue();
    T value = restore(request, codec, result);
    if (value == null) {
      Optional<String> type = codec instanceof JsonCodec<T> json ? json.className() : Optional.of(codec.typeName());
      type.ifPresent(name -> requests.scheduler.locked(() -> requests.notices.resultAbsent(name)));
    }
    return value;
  }

  /** Decodes the value of a step, a call, a child or a signal, and reports a type that no longer fits it. */
  public <T> T restore(WorkflowRequest.Builder request, Codec<T> codec, Payload value) {
    String name = request.hasSignal() ? request.getSignal().getSignal() : request.getName();
    try {
      if (!(codec instanceof JsonCodec<T> json)) {
        return codec.decode(value);
      }
      if (request.hasSignal()) {
        return json.decodeSignalOrStepResult(value, onIgnored("the signal \"" + name + "\""));
      }
      Consumer<String> onRenamed = onRenamed("the stored result of the operation \"" + name + "\"");
      if (request.hasStep()) {
        return json.decodeSignalOrStepResult(value, onRenamed);
      }
      // A reply often has further fields, and omits empty ones.
      return json.decodeResult(value, onRenamed, onIgnored("the result of a call or a child"));
    } catch (RuntimeException e) {
      if (request.hasStep()) {
        // A handler would take this exception for a failure of the step, which has succeeded.
        LOG.log(System.Logger.Level.ERROR, "the stored result of the step \"" + name + "\" of " + self + " does not fit its type", e);
        requests.scheduler.locked(() -> requests.notices.resultNotRestored(name));
      } else {
        // Another program has written the value, so a handler may expect this exception.
        String subject = request.hasSignal() ? "the signal" : request.hasChild() ? "the result of the child" : "the reply of the call";
        requests.scheduler.locked(() -> requests.notices.valueNotRestored(subject, name));
      }
      throw e;
    }
  }

  Consumer<String> onRenamed(String subject) {
    return field -> requests.scheduler.locked(() -> requests.notices.fieldNotRestored(subject, field));
  }

  private Consumer<String> onIgnored(String subject) {
    return field -> requests.scheduler.locked(() -> requests.notices.fieldIgnored(subject, field));
  }

  /** Requests a patch, or shares the outcome of the first request with its name. */
  public boolean patched(WorkflowRequest.Builder request) {
    CompletableFuture<Boolean> own = new CompletableFuture<>();
    CompletableFuture<Boolean> first = patches.computeIfAbsent(request.getName(), name -> own);
    if (first == own) {
      complete(own, () -> request(request).getPatched());
    }
    branches.awaitAny(List.of(first));
    return first.join();
  }

  /** Sends a request whose response the function does not wait for. */
  public void post(String method, WorkflowRequest.Builder request) {
    if (!owner.session.features().hasUpdates()) {
      throw new IllegalStateException("the node does not support " + method + "; upgrade the node");
    }
    requests.enter(method, caller -> {
      requests.send(request, null);
      return null;
    });
  }

  /** Gives an operation a compensation, which receives the node's instruction and the operation's result or null. */
  public <T> void onUndo(WorkflowRequest.Builder request, Codec<T> codec, BiConsumer<UndoOperation, T> compensation) {
    request.setHasUndo(true);
    compensations.putIfAbsent(request.getName(), undo -> compensation.accept(undo, undo.hasValue() ? codec.decode(undo.getValue()) : null));
  }

  /** Encodes a value, and checks its size. */
  public <T> Payload encode(Codec<T> codec, T value) {
    Payload payload = codec.encode(value);
    int bytes = payload.getData().size();
    int limit = owner.session.payloadBytesMax();
    if (limit > 0 && bytes > limit) {
      throw new IllegalArgumentException("the value has " + bytes + " bytes, the limit is " + limit + "; store it elsewhere, and pass a reference");
    }
    return payload;
  }

  /** Encodes the argument of a call or a child, which the node compares in each replay. */
  public <T> Payload encodeArgument(Codec<T> codec, T value) {
    Payload payload = encode(codec, value);
    return codec instanceof JsonCodec<T> json ? json.withRepeatableSets(value, payload) : payload;
  }

  /** Warns if the class of an input or a signal has generated a value for a field that the caller omitted. */
  public <T> void checkDefaults(String subject, Codec<T> codec, Payload sent, T value) {
    Set<String> fields = codec instanceof JsonCodec<T> json ? UnstableDefaults.find(json, sent, value) : Set.of();
    if (!fields.isEmpty()) {
      requests.scheduler.locked(() -> requests.notices.unstableDefault(subject, fields.iterator().next()));
    }
  }

  /** Warns if a collection in a step's result behaves differently after decoding. */
  <T> void checkCollections(String step, Codec<T> codec, T value, T decoded) {
    if (codec instanceof JsonCodec<T>) {
      reportCollections("the result of the step \"" + step + "\"", value, decoded, false);
    }
  }

  /** The same for the input of a child or a restart. */
  public <T> void checkInput(String subject, Codec<T> codec, T value, Payload payload) {
    checkSent(subject, codec, value, payload, false);
  }

  private <T> void checkSent(String subject, Codec<T> codec, T value, Payload payload, boolean isRunResult) {
    if (codec instanceof JsonCodec<T>) {
      try {
        reportCollections(subject, value, codec.decode(payload), isRunResult);
      } catch (IllegalArgumentException unreadable) {
        // The receiver gets this error.
      }
    }
  }

  private void reportCollections(String subject, Object value, Object decoded, boolean isRunResult) {
    ContainerProperties.report(
        value,
        decoded,
        lost -> requests.scheduler.locked(() -> requests.notices.collectionNotStored(subject, lost, isRunResult)),
        field -> requests.scheduler.locked(() -> requests.notices.fieldExcluded(subject, field, isRunResult)),
        (was, is) -> requests.scheduler.locked(() -> requests.notices.numberConverted(subject, was, is, isRunResult)));
  }

  /** Throws if the current thread runs the body of a step. */
  public void checkOutsideStep(String operation) {
    String step = StepRunner.CURRENT.get();
    if (step != null) {
      throw new IllegalStateException(
          "the operation \"" + operation + "\" is inside the step \"" + step + "\", whose body a replay does not run; move it out of the step");
    }
  }

  StepUpdate.Builder newUpdate(String name) {
    var execution = turn.getExecution();
    return StepUpdate.newBuilder().setRun(Wire.actorId(self, "")).setToken(execution.getToken()).setExecution(execution.getNumber()).setName(name);
  }

  /** Warns about incomplete and unread exceptions. An operation's error may be read until the normal end. */
  private void reportUnread(boolean isNormalEnd) {
    incomplete.report(requests.notices);
    for (Throwable bug : branches.unread.takeBugs(thrown -> !isFailure(thrown) && !(thrown instanceof CancellationException))) {
      LOG.log(System.Logger.Level.ERROR, "a branch of " + self + " failed unexpectedly", bug);
      requests.notices.unreadException(bug);
    }
    if (isNormalEnd) {
      branches.unread.failures().stream().filter(this::isFailure).map(thrown -> errorOf("a branch", thrown))
          .filter(error -> !STOPS.contains(error.getReason())).forEach(requests.notices::unreadFailure);
    }
  }

  /** Returns whether an exception would fail the run, instead of blocking it. */
  private boolean isFailure(Throwable thrown) {
    return thrown instanceof CallException || received.containsKey(thrown);
  }

  private void reportMissed(String name) {
    owner.registry.loop.nextTick(() -> owner.registry.post(newUpdate(name).setMissed(true)));
  }

  /** Sends a step's write to a stream within the turn. The end of the turn cancels the future. */
  CompletableFuture<Payload> writeStream(ActorId stream, Payload batch) {
    CompletableFuture<Payload> reply = new CompletableFuture<>();
    int index = writeIndex.getAndIncrement();
    writes.put(index, reply);
    if (requests.scheduler.isClosed()) {
      writes.remove(index);
      reply.cancel(false);
    } else {
      owner.session.send(turn, StreamWriters.call(index, stream, batch, Map.of()));
    }
    return reply;
  }

  /** Converts an exception of the function or a step. Logs it, unless it is a CallException. */
  CallError errorOf(String origin, Throwable thrown) {
    if (received.containsKey(thrown)) {
      return received.get(thrown).getError();
    }
    if (thrown instanceof CallException error) {
      return Wire.actionError(error);
    }
    LOG.log(System.Logger.Level.ERROR, origin + " of " + self + " failed unexpectedly", thrown);
    String text = thrown.toString();
    return Wire.actionError(new ActorError(ErrorCode.INTERNAL, "ACTION_ERROR", text.substring(0, Math.min(text.length(), MESSAGE_LENGTH_MAX))).asCrash());
  }

  private TurnResult.Builder fail(Throwable thrown) {
    requests.checkRunning();
    TurnResult.Builder result = TurnResult.newBuilder().setError(errorOf("the function", thrown));
    if (isFailure(thrown)) {
      String errorClass = received.containsKey(thrown) ? received.get(thrown).getErrorClass() : ErrorClasses.describe(thrown, errorOrigin);
      return finish(WorkflowFinish.newBuilder().setFailure(result.getError()).setErrorClass(errorClass), result);
    }
    String trace = StackTraces.of(thrown);
    return finish(WorkflowFinish.newBuilder().setException(result.getError()).setStackTrace(trace), result.setStackTrace(trace));
  }

  private TurnResult.Builder finish(WorkflowFinish.Builder finish, TurnResult.Builder result) {
    try {
      request(WorkflowRequest.newBuilder().setFinish(finish));
      return result;
    } catch (RuntimeException e) {
      // A compensation's own code can throw, which must block the run like any other exception.
      return finish.hasException() ? result : fail(new IllegalStateException(e));
    }
  }

  private void end(TurnResult.Builder result) {
    requests.scheduler.locked(() -> {
      if (!requests.scheduler.isClosed()) {
        requests.scheduler.close();
        owner.end(result.setTurnId(turn.getTurnId()).build());
      }
    });
  }

  /** Completes a future with the result or the exception of {@code body}. */
  public static <T> void complete(CompletableFuture<T> outcome, Callable<T> body) {
    try {
      outcome.complete(body.call());
    } catch (Throwable e) {
      outcome.completeExceptionally(e);
    }
  }

  /** Waits for a future, and throws its original exception. */
  public static <T> T join(CompletableFuture<T> future) throws Exception {
    try {
      return future.join();
    } catch (CompletionException e) {
      if (unwrap(e) instanceof Error error) {
        throw error;
      }
      throw unwrap(e) instanceof Exception cause ? cause : e;
    }
  }

  static Throwable unwrap(Throwable thrown) {
    boolean wraps = thrown instanceof CompletionException || thrown instanceof ExecutionException;
    return wraps && thrown.getCause() != null ? unwrap(thrown.getCause()) : thrown;
  }
}
