package io.callboard.sdk.internal;

import io.callboard.host.v1.TurnRun;
import io.callboard.sdk.ActorId;
import io.callboard.type.v1.Payload;
import java.time.Duration;
import java.time.InstantSource;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Executes a run, which is a batch of consecutive turns of one actor. Each turn starts from the
 * state that the previous turn produced. If an action replies asynchronously, the thread is
 * released. The remaining turns continue on the executor once the reply is ready.
 *
 * @param <S> the type of the state
 */
final class RunExecutor<S> {
  private final HostSession session;
  private final Executor executor;
  private final TurnEngine<?, S> engine;
  private final ActorId self;
  private final long epoch;
  /** How far a test has advanced the node's clock; zero in production. */
  private final Duration clockOffset;
  private final List<RunningTurn> turns;
  private final Runnable onFinished;
  private StateCell<S> cell;
  private Map<String, String> tags;
  private int next;
  private final long startedNanos = System.nanoTime();
  /** Whether the previous turn has replied without deleting the actor. */
  private boolean hasSucceeded;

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
    this.clockOffset = Duration.ofMillis(run.getClockOffsetMs());
    this.turns = turns;
    this.onFinished = onFinished;
    this.cell = engine.cell(run.getStateFull());
    this.tags = run.getTagsMap();
  }

  /** Executes turns until the run is finished or an action replies asynchronously. */
  void proceed() {
    while (next < turns.size() && !session.isClosed()) {
      RunningTurn turn = turns.get(next++);
      if (turn.token().isCancelled() || mustSkip(turn)) {
        hasSucceeded = false;
        session.sendResult(turn, new TurnOutcome.Cancelled());
        continue;
      }
      session.onActionStart(turn);
      Payload before = cell.bytes();
      // The callback may run before or after engine.run() returns. The callback and this thread
      // both clear the flag, and whichever does so last starts the next turn.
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

  private boolean mustSkip(RunningTurn turn) {
    long withinNanos = Integer.toUnsignedLong(turn.turn().getStartWithinMs()) * 1_000_000;
    return withinNanos > 0 && (!hasSucceeded || System.nanoTime() - startedNanos > withinNanos);
  }

  private void settle(RunningTurn turn, Payload before, TurnOutcome outcome) {
    TurnOutcome sent = session.sendResult(turn, outcome);
    hasSucceeded =
        sent instanceof TurnOutcome.Replied reply && (reply.workflow() == null || !reply.workflow().getDelete());
    if (sent != outcome) {
      // The result was replaced with a failure, for example because it was too large. Restore the
      // state from before the turn.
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
        () -> turn.deadline().plus(clockOffset),
        InstantSource.offset(InstantSource.system(), clockOffset),
        turn.token(),
        call -> session.call(turn, call),
        executor,
        () -> session.onHeartbeat(turn),
        session.payloadBytesMax(),
        turn.replies());
  }
}
