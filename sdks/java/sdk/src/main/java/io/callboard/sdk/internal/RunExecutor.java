package io.callboard.sdk.internal;

import io.callboard.host.v1.TurnRun;
import io.callboard.sdk.ActorId;
import io.callboard.type.v1.Payload;
import java.time.InstantSource;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Executes one run: consecutive turns of an actor, in order, each on the state that the previous turn produced. While
 * an asynchronous reply is pending, the thread is released, and the run continues on the executor afterwards.
 *
 * @param <S> the type of the state
 */
final class RunExecutor<S> {
  private final HostSession session;
  private final Executor executor;
  private final TurnEngine<?, S> engine;
  private final ActorId self;
  private final long epoch;
  private final List<RunningTurn> turns;
  private final Runnable onFinished;
  private StateCell<S> cell;
  private Map<String, String> tags;
  private int next;

  RunExecutor(
      HostSession session,
      Executor executor,
      TurnEngine<?, S> engine,
      TurnRun run,
      List<RunningTurn> turns,
      Runnable onFinished) {
    this.session = session;
    this.executor = executor;
    this.engine = engine;
    this.self = Wire.actorId(run.getActor());
    this.epoch = run.getEpoch();
    this.turns = turns;
    this.onFinished = onFinished;
    this.cell = engine.cell(run.getStateFull());
    this.tags = run.getTagsMap();
  }

  /** Executes turns until the run is finished or an action replies asynchronously. */
  void proceed() {
    while (next < turns.size() && !session.isClosed()) {
      RunningTurn turn = turns.get(next++);
      if (turn.token().isCancelled()) {
        session.sendResult(turn, new TurnOutcome.Cancelled());
        continue;
      }
      session.onActionStart(turn);
      Payload before = cell.bytes();
      // This thread and the completion callback race. The second one to clear the flag continues the run.
      AtomicBoolean first = new AtomicBoolean(true);
      engine.run(
          input(turn),
          cell,
          outcome -> {
            settle(turn, before, outcome);
            if (!first.getAndSet(false)) {
              executor.execute(this::proceed);
            }
          });
      if (first.getAndSet(false)) {
        return;
      }
    }
    onFinished.run();
  }

  private void settle(RunningTurn turn, Payload before, TurnOutcome outcome) {
    TurnOutcome sent = session.sendResult(turn, outcome);
    if (sent != outcome) {
      // The result could not be sent as it was, so the turn failed. Restore the earlier state.
      cell = engine.cell(before);
    }
    if (sent instanceof TurnOutcome.Replied replied && replied.tags() != null) {
      tags = replied.tags();
    }
  }

  private TurnInput input(RunningTurn turn) {
    return new TurnInput(
        self,
        turn.turn(),
        epoch,
        tags,
        turn::deadline,
        InstantSource.system(),
        turn.token(),
        call -> session.call(turn, call),
        executor,
        () -> session.onHeartbeat(turn),
        session.payloadBytesMax(),
        turn.replies());
  }
}
