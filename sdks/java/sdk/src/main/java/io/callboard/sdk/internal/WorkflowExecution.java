package io.callboard.sdk.internal;

import io.callboard.host.v1.Cancelled;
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
import io.callboard.sdk.internal.json.JsonCodec;
import io.callboard.type.v1.CallError;
import io.callboard.type.v1.Payload;
import java.util.Collections;
import java.util.Map;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Future;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Function;

/** One call of a workflow function, and its requests to the node. docs/workflow-protocol.md has the algorithm. */
public final class WorkflowExecution {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.host");
  private static final long IDLE_TIMER_MS = 50;
  private static final int MESSAGE_LENGTH_MAX = 4_096;
  /** Unbounded, because a function waits for its branches and steps. The host's credits bound the executions. */
  private static final ExecutorService THREADS =
      new ThreadPoolExecutor(0, Integer.MAX_VALUE, 5, TimeUnit.SECONDS, new SynchronousQueue<>(), task -> {
        Thread thread = new Thread(task, "callboard-workflow");
        thread.setDaemon(true);
        return thread;
      });

  /** Unwinds the threads of an ended execution. It is an Error, so that {@code catch (Exception e)} lets it pass. */
  static final class Suspended extends Error {
    private static final long serialVersionUID = 1L;

    Suspended() {
      super("the run is suspended or has ended; do not catch this error", null, false, false);
    }
  }

  private final HostSession session;
  private final ActorId self;
  private final Turn turn;
  private final ClassLoader loader;
  private final Map<Integer, CompletableFuture<WorkflowResponse>> pending = new ConcurrentHashMap<>();
  private final Map<String, Consumer<UndoOperation>> compensations = new ConcurrentHashMap<>();
  /** The errors of operations. An uncaught one fails the run in its original form. */
  private final Map<Throwable, CallError> received = Collections.synchronizedMap(new WeakHashMap<>());
  private final Set<Thread> branches = ConcurrentHashMap.newKeySet();
  private final Map<Integer, CompletableFuture<Payload>> writes = new ConcurrentHashMap<>();
  private final AtomicInteger writeIndex = new AtomicInteger(StreamWriters.WRITE_INDEX_FIRST);
  private int nextIndex;
  private volatile boolean ended;

  WorkflowExecution(HostSession session, ActorId self, Turn turn, ClassLoader loader) {
    this.session = session;
    this.self = self;
    this.turn = turn;
    this.loader = loader;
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
    branch(() -> {
      I input;
      try {
        input = type.input() instanceof JsonCodec<I> json ? json.decodeArgument(turn.getPayload()) : type.input().decode(turn.getPayload());
      } catch (IllegalArgumentException e) {
        String message = "the input of " + self + " cannot be read: " + e.getMessage();
        return TurnResult.newBuilder().setError(Wire.refusal(ErrorCode.INVALID_ARGUMENT, TurnEngine.BAD_ARGUMENT, message));
      } catch (Throwable e) {
        return fail(e);
      }
      try {
        Payload result = encode(type.result(), bind.apply(input).call());
        return finish(WorkflowFinish.newBuilder(), TurnResult.newBuilder().setReply(result));
      } catch (Throwable e) {
        return fail(unwrap(e));
      }
    }).thenAccept(this::end).whenComplete((none, error) -> cancel());
  }

  void receive(WorkflowResponse response) {
    CompletableFuture<WorkflowResponse> waiting = pending.remove(response.getIndex());
    if (waiting != null) {
      waiting.complete(response);
    }
  }

  /** Removes a pending write to a stream and returns its future, or null if there is no such write. */
  CompletableFuture<Payload> removePendingWrite(int index) {
    return writes.remove(index);
  }

  /** Answers when no branch has been running at two consecutive timers. In a new JVM, class loading can take longer. */
  void answerIdleCheck(IoLoop loop, int number, boolean wasIdle) {
    loop.later(() -> {
      boolean idle = branches.stream().noneMatch(thread -> thread.getState() == Thread.State.RUNNABLE);
      if (ended || idle && wasIdle) {
        send(WorkflowRequest.newBuilder().setIdle(number));
      } else {
        answerIdleCheck(loop, number, idle);
      }
    }, IDLE_TIMER_MS);
  }

  /** Suspends the execution, unless it has ended. */
  void cancel() {
    end(TurnResult.newBuilder().setCancelled(Cancelled.getDefaultInstance()));
  }

  // === on the function's threads ===

  /** Runs a part of the function on a thread that is interrupted when the execution ends. */
  public <T> CompletableFuture<T> branch(Callable<T> body) {
    CompletableFuture<T> outcome = new CompletableFuture<>();
    submit(() -> {
      branches.add(Thread.currentThread());
      complete(outcome, () -> {
        checkRunning();
        return body.call();
      });
      // The lock keeps a late interrupt from reaching the thread's next task.
      synchronized (this) {
        branches.remove(Thread.currentThread());
      }
    });
    return outcome;
  }

  Future<?> submit(Runnable task) {
    return THREADS.submit(() -> {
      Thread.currentThread().setContextClassLoader(loader);
      task.run();
    });
  }

  /** Sends a request, runs the compensations that the node asks for, and returns the response or throws its error. */
  public WorkflowResponse request(WorkflowRequest.Builder request) {
    while (true) {
      WorkflowResponse response = send(request).join();
      checkRunning();
      if (response.hasError()) {
        CallException error = Wire.exception(response.getError());
        received.put(error, response.getError());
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
    WorkflowResponse response = request(request);
    while (response.hasAttempt()) {
      response = request(request.setReport(new StepRunner<>(this, request.getName(), codec, body).run(response.getAttempt())));
    }
    return codec.decode(response.getValue());
  }

  /** Gives an operation a compensation, which receives its own name and the operation's result or null. */
  public <T> void onUndo(WorkflowRequest.Builder request, Codec<T> codec, BiConsumer<String, T> compensation) {
    request.setHasUndo(true);
    compensations.putIfAbsent(request.getName(), undo -> compensation.accept(undo.getName(), undo.hasValue() ? codec.decode(undo.getValue()) : null));
  }

  /** Encodes a value, and checks its size. */
  public <T> Payload encode(Codec<T> codec, T value) {
    Payload payload = codec.encode(value);
    int bytes = payload.getData().size();
    int limit = session.payloadBytesMax();
    if (limit > 0 && bytes > limit) {
      throw new IllegalArgumentException("the value has " + bytes + " bytes, the limit is " + limit + "; store it elsewhere, and pass a reference");
    }
    return payload;
  }

  /** Throws if the current thread runs the body of a step. */
  public void checkOutsideStep(String operation) {
    String step = StepRunner.CURRENT.get();
    if (step != null) {
      throw new IllegalStateException(
          "the operation \"" + operation + "\" is inside the step \"" + step + "\", whose body a replay does not run; move it out of the step");
    }
  }

  /** Sends a request. If the execution ends first, the response is empty. */
  synchronized CompletableFuture<WorkflowResponse> send(WorkflowRequest.Builder request) {
    if (ended) {
      return CompletableFuture.completedFuture(WorkflowResponse.getDefaultInstance());
    }
    CompletableFuture<WorkflowResponse> response = new CompletableFuture<>();
    if (!request.hasIdle()) {
      pending.put(nextIndex, response);
    }
    session.send(request.setTurnId(turn.getTurnId()).setIndex(nextIndex++).build());
    return response;
  }

  /** Sends a step's write to a stream. If the execution ends first, the step's cancellation releases the writer. */
  CompletableFuture<Payload> writeStream(ActorId stream, Payload batch) {
    CompletableFuture<Payload> reply = new CompletableFuture<>();
    if (!ended) {
      int index = writeIndex.getAndIncrement();
      writes.put(index, reply);
      session.send(turn, StreamWriters.call(index, stream, batch, Map.of()));
    }
    return reply;
  }

  /** Converts an exception of the function or a step. Logs it, unless it is a CallException. */
  CallError errorOf(String origin, Throwable thrown) {
    if (thrown instanceof CallException error) {
      return received.getOrDefault(error, Wire.actionError(error));
    }
    LOG.log(System.Logger.Level.ERROR, origin + " of " + self + " failed unexpectedly", thrown);
    String text = thrown.toString();
    return Wire.actionError(new ActorError(ErrorCode.INTERNAL, "ACTION_ERROR", text.substring(0, Math.min(text.length(), MESSAGE_LENGTH_MAX))).asCrash());
  }

  /** Releases the current thread if the execution has ended. */
  public void checkRunning() {
    if (ended) {
      throw new Suspended();
    }
  }

  private TurnResult.Builder fail(Throwable thrown) {
    checkRunning();
    TurnResult.Builder result = TurnResult.newBuilder().setError(errorOf("the function", thrown));
    if (thrown instanceof CallException) {
      return finish(WorkflowFinish.newBuilder().setFailure(result.getError()), result);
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

  private synchronized void end(TurnResult.Builder result) {
    if (!ended) {
      ended = true;
      session.endExecution(result.setTurnId(turn.getTurnId()).build());
      pending.values().forEach(response -> response.complete(WorkflowResponse.getDefaultInstance()));
      branches.forEach(Thread::interrupt);
    }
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
