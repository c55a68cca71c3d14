package io.callboard.sdk.internal;

import io.callboard.host.v1.Cancelled;
import io.callboard.host.v1.ConnectRequest;
import io.callboard.host.v1.ConnectResponse;
import io.callboard.host.v1.Credit;
import io.callboard.host.v1.Drain;
import io.callboard.host.v1.HostFrame;
import io.callboard.host.v1.HostServiceMethods;
import io.callboard.host.v1.Limits;
import io.callboard.host.v1.NodeFrame;
import io.callboard.host.v1.Pong;
import io.callboard.host.v1.Registered;
import io.callboard.host.v1.StateMissing;
import io.callboard.host.v1.Tags;
import io.callboard.host.v1.Topology;
import io.callboard.host.v1.Turn;
import io.callboard.host.v1.TurnCall;
import io.callboard.host.v1.TurnCallResult;
import io.callboard.host.v1.TurnMessage;
import io.callboard.host.v1.TurnResult;
import io.callboard.host.v1.TurnRun;
import io.callboard.host.v1.TurnsAlive;
import io.callboard.host.v1.Welcome;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.type.v1.Payload;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Metadata;
import io.grpc.Status;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;

/**
 * One session with a node, which is a single stream that starts with Hello. Frames are handled on the event loop, and
 * turns run on the executor. Owned by a {@link NodeLink}.
 */
final class HostSession {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.host");
  private static final long REGISTER_ID = 1;
  private static final int MESSAGES_AHEAD = 4;
  private static final long WELCOME_MS_MAX = 10_000;
  // How long to wait for the node to close its side of the stream.
  private static final long HALF_CLOSED_MS_MAX = 2_000;
  // How many recent turn ids are remembered to detect duplicates. The limit is enough because a duplicate arrives soon
  // after its original, and far fewer turns are in flight.
  private static final int TURN_IDS_REMEMBERED = 16_384;
  private static final long CHECK_MS_MIN = 50;
  private static final long CHECK_MS_MAX = 1_000;

  /** Callbacks for the owner of a session. They run on the event loop. */
  interface Owner {
    /** Called when the node replies to Hello. Returns false to end the session before the types are registered. */
    boolean welcomed(Welcome welcome);

    /** Called when the cluster's membership changes. */
    void topology(Topology topology);

    /** Called when the node has accepted the registration and may send turns. */
    void sessionReady();

    /** Called when the session has ended. */
    void sessionEnded(HostSession session, CallException cause, boolean permanent);
  }

  private final IoLoop loop;
  private final HostSettings settings;
  private final Executor executor;
  private final Executor callbackRunner;
  private final Owner owner;
  private final ClientCall<ConnectRequest, ConnectResponse> call;
  private final FrameSendBuffer sendBuffer;
  private final RunQueues runQueues;
  private final Set<Long> seen =
      Collections.newSetFromMap(
          new LinkedHashMap<>() {
            @Override
            protected boolean removeEldestEntry(Map.Entry<Long, Boolean> eldest) {
              return size() > TURN_IDS_REMEMBERED;
            }
          });
  private final Map<Long, RunningTurn> turns = new ConcurrentHashMap<>();
  private final SessionWorkflows workflows;
  private volatile Limits limits = Limits.getDefaultInstance();
  private volatile NodeFeatures features = new NodeFeatures(0);
  private volatile boolean closed;
  /** True once the node has stopped sending turns. The session then ends after the last result is sent. */
  private volatile boolean noMoreTurns;
  private int credits;
  private boolean isStrict;
  /** The {@link System#nanoTime} of the next timeout check; 0 if none is scheduled. */
  private long nextCheckAt;
  private boolean welcomed;
  private boolean registered;
  private boolean drainAsked;
  private boolean closing;
  private boolean leaving;
  private boolean halfClosed;

  HostSession(
      NodeChannel link,
      HostSettings settings,
      Executor executor,
      Executor callbackRunner,
      AttemptRegistry attempts,
      Owner owner,
      int credits) {
    this.loop = link.loop();
    this.settings = settings;
    this.executor = executor;
    this.callbackRunner = callbackRunner;
    this.owner = owner;
    this.credits = credits;
    this.call = link.channel().newCall(HostServiceMethods.CONNECT, CallOptions.DEFAULT);
    this.sendBuffer = new FrameSendBuffer(loop, call);
    this.runQueues = new RunQueues(executor);
    this.workflows = new SessionWorkflows(this, settings, sendBuffer, attempts);
  }

  // === lifecycle, on the event loop ===

  void open() {
    call.start(new Listener(), new Metadata());
    call.request(MESSAGES_AHEAD);
    sendBuffer.add(HostFrame.newBuilder().setHello(settings.hello(credits)).build());
    loop.later(this::abandonIfUnresponsive, WELCOME_MS_MAX);
  }

  private void abandonIfUnresponsive() {
    if (!welcomed) {
      call.cancel("the node did not respond to Hello within " + WELCOME_MS_MAX + " ms", null);
    }
  }

  /** Sets the maximum number of concurrent turns. A strict limit is not divided, and a stopped host takes no turns. */
  void credits(int share) {
    int offered = isStrict ? settings.credits() : share;
    int turns = workflows.registry.isClosed() ? 0 : offered;
    if (turns != credits && !closed) {
      credits = turns;
      sendBuffer.add(HostFrame.newBuilder().setCredit(Credit.newBuilder().setTurns(turns)).build());
    }
  }

  /** Asks the node to stop sending turns, and ends the session once the received turns have completed. */
  void drain() {
    if (!registered) {
      abandon();
      return;
    }
    closing = true;
    refuseTurns();
    endWhenIdle();
  }

  /** Asks the node to stop sending turns. The session still carries the updates of steps. */
  void refuseTurns() {
    if (registered && !drainAsked) {
      drainAsked = true;
      sendBuffer.add(HostFrame.newBuilder().setDrain(Drain.newBuilder().setPermanent(false)).build());
    }
  }

  /** Ends the session at once. */
  void abandon() {
    call.cancel("the host closed the session", null);
  }

  int turnCount() {
    return turns.size() + workflows.count();
  }

  boolean isClosed() {
    return closed;
  }

  private void end(CallException cause, boolean permanent) {
    if (closed) {
      return;
    }
    closed = true;
    sendBuffer.close();
    CallException lost =
        new CallException(
            ErrorCode.UNAVAILABLE,
            "SESSION_LOST",
            "the session with the node ended while the turn was running; the node will retry the turn",
            RetryAdvice.SAME_ID);
    List<RunningTurn> left = new ArrayList<>(turns.values());
    turns.clear();
    left.forEach(turn -> turn.abort(lost));
    workflows.close();
    owner.sessionEnded(this, cause, permanent);
  }

  void endWhenIdle() {
    if (noMoreTurns && (closing || leaving) && turnCount() == 0 && !halfClosed && !closed) {
      halfClosed = true;
      workflows.close();
      sendBuffer.flushThen(
          () -> {
            call.halfClose();
            loop.later(this::abandon, HALF_CLOSED_MS_MAX);
            if (!closing) {
              // The node is shutting down. End the session now, so that reconnecting does not wait for the stream to
              // close.
              end(Statuses.exception(Status.OK.withDescription("the node is shutting down"), null), false);
            }
          });
    }
  }

  // === frames, on the event loop ===

  private void handle(NodeFrame frame) {
    switch (frame.getFrameCase()) {
      case RUN -> run(frame.getRun());
      case CALL_RESULT -> callResult(frame.getCallResult());
      case PING ->
          sendBuffer.add(
              HostFrame.newBuilder().setPong(Pong.newBuilder().setNonce(frame.getPing().getNonce())).build());
      case WORKFLOW_RESPONSE -> workflows.receive(frame.getWorkflowResponse());
      case IDLE_CHECK -> workflows.receive(frame.getIdleCheck());
      case STEP_UPDATE_RESULT -> workflows.registry.receive(frame.getStepUpdateResult());
      case CANCEL -> {
        workflows.find(frame.getCancel().getTurnId()).ifPresent(WorkflowExecution::cancel);
        RunningTurn turn = turns.get(frame.getCancel().getTurnId());
        if (turn != null) {
          TurnLog.overdue(turn);
          turn.abort(new CancellationException("the turn is cancelled"));
        }
      }
      case WINDOW -> {
        RunningTurn turn = turns.get(frame.getWindow().getTurnId());
        if (turn != null) {
          turn.replies().grant(Integer.toUnsignedLong(frame.getWindow().getBytes()));
        }
      }
      case WELCOME -> welcome(frame.getWelcome());
      case REGISTERED -> registered(frame.getRegistered());
      case DRAINED -> {
        if (drainAsked) {
          noMoreTurns = true;
          endWhenIdle();
        }
      }
      case DRAINING -> {
        leaving = true;
        noMoreTurns = true;
        endWhenIdle();
      }
      case TOPOLOGY -> owner.topology(frame.getTopology());
      default -> {
        // Ignore the frame. It is either Deactivated, which matters only to hosts that cache state,
        // or a frame from a later minor version of the protocol.
      }
    }
  }

  private void welcome(Welcome welcome) {
    if (welcomed) {
      return;
    }
    welcomed = true;
    isStrict = welcome.getStrictLimit();
    if (welcome.getProtocolMajor() != Version.PROTOCOL_MAJOR) {
      refuse("PROTOCOL_VERSION", "the node uses protocol version " + welcome.getProtocolMajor() + ", but this SDK uses "
          + Version.PROTOCOL_MAJOR + "; use compatible versions of the node and the SDK");
      return;
    }
    if (!owner.welcomed(welcome)) {
      end(Statuses.exception(Status.OK.withDescription("the host already has a session with this node"), null), false);
      abandon();
      return;
    }
    features = new NodeFeatures(welcome.getProtocolMinor());
    Optional<String> unsupported = features.unsupported(settings.registration());
    if (unsupported.isPresent()) {
      refuse("PROTOCOL_VERSION", unsupported.get());
      return;
    }
    limits = welcome.getLimits();
    sendBuffer.limit(limits.getMessageBytesMax());
    if (workflows.registry.isClosed()) {
      // A turn could otherwise arrive between Register and Drain.
      credits(0);
    }
    sendBuffer.add(HostFrame.newBuilder().setRegister(settings.registration().toBuilder().setRegisterId(REGISTER_ID)).build());
  }

  private void refuse(String reason, String message) {
    CallException cause =
        new CallException(ErrorCode.FAILED_PRECONDITION, reason, message, RetryAdvice.NEVER);
    end(cause, true);
    abandon();
  }

  private void registered(Registered response) {
    if (registered || response.getRegisterId() != REGISTER_ID) {
      return;
    }
    if (response.hasError()) {
      CallException error = Wire.exception(response.getError());
      end(error, error.retry() == RetryAdvice.NEVER);
      abandon();
      return;
    }
    registered = true;
    if (features.hasUpdates()) {
      workflows.registry.addSession(workflows);
    }
    owner.sessionReady();
  }

  private void run(TurnRun run) {
    if (run.hasStateToken() && run.getTurnsCount() > 0) {
      // The node sent a reference to a cached state, but this SDK has no state cache, as it
      // declared in Hello. Ask the node to resend the turns with the full state.
      long first = run.getTurns(0).getTurnId();
      sendBuffer.add(
          HostFrame.newBuilder().setStateMissing(StateMissing.newBuilder().setTurnId(first)).build());
      return;
    }
    if (isStrict && !settings.strictLimit().admit(this, settings.credits())) {
      sendBuffer.add(StrictLimit.decline(run));
      return;
    }
    List<RunningTurn> fresh = new ArrayList<>(run.getTurnsCount());
    ActorId self = Wire.actorId(run.getActor());
    TurnEngine<?, ?> engine = settings.engines().get(run.getActor().getType());
    for (Turn turn : run.getTurnsList()) {
      if (seen.add(turn.getTurnId()) && !workflows.start(self, turn)) {
        long limitMs = engine == null ? 0 : engine.turnTimeout(turn.getAction()).toMillis();
        RunningTurn running = new RunningTurn(self, turn, limitMs, callbackRunner, this::send);
        turns.put(turn.getTurnId(), running);
        fresh.add(running);
      }
    }
    if (fresh.isEmpty()) {
      return;
    }
    if (engine == null) {
      String message = self + " was not run: this host has no actor type \"" + self.type() + "\"";
      var error = Wire.refusal(ErrorCode.NOT_FOUND, "UNKNOWN_ACTION", message);
      fresh.forEach(turn -> sendResult(turn, new TurnOutcome.Failed(error, null)));
      return;
    }
    start(engine, run, fresh);
    scheduleTimeoutCheck(fresh.get(0).timeoutMs());
  }

  // === turn timeouts, on the event loop ===

  /** Schedules a check for turns that have waited or run too long. The check repeats while there are turns. */
  private void scheduleTimeoutCheck(long timeoutMs) {
    long inMs = Math.max(CHECK_MS_MIN, Math.min(CHECK_MS_MAX, timeoutMs / 4));
    long at = System.nanoTime() + inMs * 1_000_000;
    if (nextCheckAt == 0 || at - nextCheckAt < 0) {
      nextCheckAt = at;
      loop.later(() -> checkTimeouts(at), inMs);
    }
  }

  private void checkTimeouts(long planned) {
    if (closed || nextCheckAt != planned) {
      return;
    }
    nextCheckAt = 0;
    long shortestMs = Long.MAX_VALUE;
    TurnsAlive.Builder alive = TurnsAlive.newBuilder();
    for (RunningTurn turn : turns.values()) {
      shortestMs = Math.min(shortestMs, turn.timeoutMs());
      TurnLog.overdue(turn);
      if (turn.needsKeepalive()) {
        alive.addTurnIds(turn.turn().getTurnId());
      }
    }
    if (alive.getTurnIdsCount() > 0) {
      sendBuffer.add(HostFrame.newBuilder().setAlive(alive).build());
    }
    if (!turns.isEmpty()) {
      scheduleTimeoutCheck(shortestMs);
    }
  }

  private <S> void start(TurnEngine<?, S> engine, TurnRun run, List<RunningTurn> fresh) {
    Runnable onFinished = () -> runQueues.finished(run.getActor(), run.getActivationId());
    runQueues.submit(
        run.getActor(),
        run.getActivationId(),
        () -> new RunExecutor<>(this, executor, engine, run, fresh, onFinished).proceed());
  }

  private void callResult(TurnCallResult result) {
    RunningTurn turn = turns.get(result.getTurnId());
    CompletableFuture<Payload> waiting =
        turn != null
            ? turn.removePendingCall(result.getCallIndex())
            : workflows.find(result.getTurnId()).map(found -> found.removePendingWrite(result.getCallIndex())).orElse(null);
    if (waiting == null) {
      return;
    }
    if (result.hasError()) {
      waiting.completeExceptionally(Wire.exception(result.getError()));
    } else {
      waiting.complete(result.getReply());
    }
  }

  // === results, on any thread ===

  /**
   * Called when an action starts. If the turn had to wait for a thread, notifies the node so that the timeout restarts.
   */
  void onActionStart(RunningTurn turn) {
    if (turn.begin()) {
      sendKeepalive(turn);
    }
  }

  /** Called when an action sends a heartbeat. */
  void onHeartbeat(RunningTurn turn) {
    if (turn.recordHeartbeat()) {
      sendKeepalive(turn);
    }
  }

  private void sendKeepalive(RunningTurn turn) {
    sendBuffer.add(
        HostFrame.newBuilder().setAlive(TurnsAlive.newBuilder().addTurnIds(turn.turn().getTurnId())).build());
  }

  private void send(TurnMessage message) {
    sendBuffer.add(HostFrame.newBuilder().setMessage(message).build());
  }

  NodeFeatures features() {
    return features;
  }

  int payloadBytesMax() {
    return limits.getPayloadBytesMax();
  }

  /**
   * Sends the result of a turn. An outcome that the node would not accept, such as an oversized
   * reply, is replaced with a failure. Returns the outcome that was actually sent.
   */
  TurnOutcome sendResult(RunningTurn turn, TurnOutcome outcome) {
    TurnOutcome checked = ResultLimits.enforce(features.supported(outcome), limits);
    TurnLog.ended(turn, checked);
    HostFrame frame = HostFrame.newBuilder().setResult(result(turn, checked)).build();
    // Buffer the result before removing the turn from the map. A draining session closes its side
    // of the stream as soon as the map is empty, so the result could otherwise be lost.
    turns.computeIfPresent(
        turn.turn().getTurnId(),
        (id, answered) -> {
          sendBuffer.add(frame);
          return null;
        });
    if (noMoreTurns) {
      loop.onLoop(this::endWhenIdle);
    }
    return checked;
  }

  private static TurnResult result(RunningTurn turn, TurnOutcome outcome) {
    TurnResult.Builder result = TurnResult.newBuilder().setTurnId(turn.turn().getTurnId());
    if (outcome instanceof TurnOutcome.Replied replied) {
      result.setReply(replied.reply());
      if (replied.state() != null) {
        result.setState(replied.state());
      }
      if (replied.tags() != null) {
        result.setTags(Tags.newBuilder().putAllValues(replied.tags()));
      }
      if (replied.workflow() != null) {
        result.setWorkflow(replied.workflow());
      }
    } else if (outcome instanceof TurnOutcome.Failed failed) {
      result.setError(failed.error());
      if (failed.unexpected() && failed.cause() != null) {
        result.setStackTrace(StackTraces.of(failed.cause()));
      }
    } else {
      result.setCancelled(Cancelled.getDefaultInstance());
    }
    if (!turn.replies().metadata().isEmpty()) {
      result.putAllReplyMetadata(turn.replies().metadata());
    }
    return result.build();
  }

  /** Makes a call inside a turn. */
  CompletableFuture<Payload> call(RunningTurn turn, TurnCallSender.TurnCallOut out) {
    CompletableFuture<Payload> reply = turn.addPendingCall(out.index());
    if (!reply.isDone()) {
      send(turn.turn(), out);
    }
    return reply;
  }

  void send(Turn turn, TurnCallSender.TurnCallOut out) {
    TurnCall.Builder message =
        TurnCall.newBuilder()
            .setTurnId(turn.getTurnId())
            .setCallIndex(out.index())
            .setTarget(Wire.actorId(out.target(), settings.system()))
            .setAction(out.action())
            .setTimeoutMs((int) Math.min(out.timeout().toMillis(), 0xFFFF_FFFFL))
            .putAllMetadata(out.metadata())
            .setRequestId(out.requestId());
    if (!out.argument().getContentType().isEmpty()) {
      message.setPayload(out.argument());
    }
    sendBuffer.add(HostFrame.newBuilder().setCall(message).build());
  }

  private final class Listener extends ClientCall.Listener<ConnectResponse> {
    @Override
    public void onMessage(ConnectResponse message) {
      loop.onLoop(
          () -> {
            if (closed) {
              return;
            }
            for (NodeFrame frame : message.getFramesList()) {
              handle(frame);
            }
            call.request(1);
          });
    }

    @Override
    public void onReady() {
      loop.onLoop(sendBuffer::flush);
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
      loop.onLoop(
          () -> {
            CallException cause = Statuses.exception(status, trailers);
            LOG.log(System.Logger.Level.DEBUG, "session closed: {0}", cause);
            end(cause, !registered && permanent(status));
          });
    }

    /** Returns whether the status is a permanent rejection, as opposed to a temporary failure to reach the node. */
    private static boolean permanent(Status status) {
      return switch (status.getCode()) {
        case FAILED_PRECONDITION, INVALID_ARGUMENT, PERMISSION_DENIED, UNAUTHENTICATED -> true;
        default -> false;
      };
    }
  }
}
