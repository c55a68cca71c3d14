package io.callboard.sdk.internal;

import io.callboard.host.v1.HostFrame;
import io.callboard.host.v1.Turn;
import io.callboard.host.v1.TurnResult;
import io.callboard.host.v1.WorkflowIdleCheck;
import io.callboard.host.v1.WorkflowResponse;
import io.callboard.sdk.ActorId;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;

/** The workflow executions of one session. Frames are handled on the event loop, and sent from any thread. */
final class SessionWorkflows {
  /** A full idle check waits for two such timers, because one could expire during a pause of the whole process. */
  private static final long IDLE_TIMER_MS = 50;

  final HostSession session;
  final AttemptRegistry registry;
  private final HostSettings settings;
  private final FrameSendBuffer sendBuffer;
  private final Map<Long, WorkflowExecution> executions = new ConcurrentHashMap<>();

  SessionWorkflows(HostSession session, HostSettings settings, FrameSendBuffer sendBuffer, AttemptRegistry registry) {
    this.session = session;
    this.settings = settings;
    this.sendBuffer = sendBuffer;
    this.registry = registry;
  }

  int count() {
    return executions.size();
  }

  /** Returns false if the turn is not the execution of one of this host's workflows. */
  boolean start(ActorId self, Turn turn) {
    if (!turn.hasExecution() || !settings.workflows().containsKey(self.type())) {
      return false;
    }
    ErrorOrigin origin = new ErrorOrigin(self.type(), settings.workflows().keySet(), settings.loader());
    WorkflowExecution execution = new WorkflowExecution(this, self, turn, origin);
    executions.put(turn.getTurnId(), execution);
    // The execution may start an attempt during a drain.
    registry.hold(execution);
    settings.workflows().get(self.type()).accept(execution);
    return true;
  }

  Optional<WorkflowExecution> find(long turnId) {
    return Optional.ofNullable(executions.get(turnId));
  }

  void receive(WorkflowResponse response) {
    find(response.getTurnId()).ifPresent(found -> found.requests.receive(response));
  }

  void receive(WorkflowIdleCheck check) {
    Runnable answer = () -> find(check.getTurnId()).ifPresent(found -> found.requests.answer(check));
    if (check.getQuick()) {
      answer.run();
    } else {
      registry.loop.later(() -> registry.loop.later(answer, IDLE_TIMER_MS), IDLE_TIMER_MS);
    }
  }

  void send(HostFrame.Builder frame) {
    sendBuffer.add(frame.build());
  }

  void end(TurnResult result) {
    send(HostFrame.newBuilder().setResult(result));
    WorkflowExecution ended = executions.remove(result.getTurnId());
    registry.loop.nextTick(() -> {
      ended.detachAttempts();
      registry.release(ended);
      session.endWhenIdle();
    });
  }

  void close() {
    registry.removeSession(this);
    executions.values().forEach(WorkflowExecution::cancel);
  }
}
