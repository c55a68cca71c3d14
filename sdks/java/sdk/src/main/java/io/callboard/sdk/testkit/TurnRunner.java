package io.callboard.sdk.testkit;

import io.callboard.host.v1.Turn;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.sdk.internal.TurnEngine;
import io.callboard.sdk.internal.TurnInput;
import io.callboard.sdk.internal.TurnOutcome;
import io.callboard.sdk.internal.TurnReplies;
import io.callboard.sdk.internal.TurnToken;
import io.callboard.sdk.internal.Wire;
import io.callboard.type.v1.Payload;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicInteger;

/** Runs the turns of one actor with a node's timeouts, attempts and limits. */
final class TurnRunner<S> {
  /** Marks a call without an explicit timeout. */
  static final Duration DEFAULT = Duration.ZERO;
  /** The effectively infinite timeout of a one-way call. */
  static final Duration NO_TIMEOUT = Duration.ofDays(365_000);

  static final String CRASHED_HOST = "TURN_CRASHED_HOST";

  private static final Duration CALL_TIMEOUT_DEFAULT = Duration.ofSeconds(30);
  /** The maximum number of attempts of a turn that times out. */
  private static final int TURN_ATTEMPTS_MAX = 3;
  /**
   * How long a node waits before the last attempt. The kit does not wait, but subtracts this time
   * from the caller's remaining timeout.
   */
  private static final Duration LAST_ATTEMPT_PAUSE = Duration.ofSeconds(3);

  /** The actor's state before a turn. */
  record Before(Payload state, Map<String, String> tags, int activation) {}

  /** The outcome of a turn and its reply metadata. */
  record Ended(TurnOutcome outcome, Map<String, String> replyMetadata) {}

  private final TestEnvironment environment;
  private final TurnEngine<?, S> engine;
  private final ActorId self;
  private boolean running;

  TurnRunner(TestEnvironment environment, TurnEngine<?, S> engine, ActorId self) {
    this.environment = environment;
    this.engine = engine;
    this.self = self;
  }

  boolean isRunning() {
    return running;
  }

  /** Runs a turn, and retries it if it times out. Throws CallException if the call ends without an outcome. */
  Ended run(Turn turn, Before before, boolean cancelled, Recipient recipient, Duration timeout) {
    Duration limit = engine.turnTimeout(turn.getAction());
    Duration left = timeout.isZero() ? CALL_TIMEOUT_DEFAULT : timeout;
    for (int earlier = 0; earlier < TURN_ATTEMPTS_MAX; earlier++) {
      Turn next = turn.toBuilder().setAttempt(turn.getAttempt() + earlier).setWindowBytes(recipient.windowBytes()).build();
      TurnToken token = new TurnToken(Runnable::run);
      if (cancelled) {
        token.cancel();
      }
      TurnReplies replies = recipient.replies(next, token);
      // The default call timeout never interrupts a running attempt. It only prevents further
      // attempts. Tests of long jobs and slow readers therefore need not set a timeout.
      Duration cutoff = timeout.isZero() ? NO_TIMEOUT : left;
      long began = System.nanoTime();
      TurnOutcome outcome = attempt(next, before, token, replies, cutoff);
      if (outcome != null) {
        TurnOutcome checked = NodeLimits.checked(outcome, replies.metadata());
        return new Ended(checked, checked == outcome ? replies.metadata() : Map.of());
      }
      left = left.minus(Collections.max(List.of(shorter(limit, cutoff), Duration.ofNanos(System.nanoTime() - began))));
      if (left.toMillis() > 0 && replies.hasSent()) {
        throw new CallException(ErrorCode.ABORTED, "STREAM_INTERRUPTED", "the turn timed out after its first message was sent,"
            + " so it was not retried", RetryAdvice.SAME_ID);
      }
      left = earlier == TURN_ATTEMPTS_MAX - 2 ? left.minus(LAST_ATTEMPT_PAUSE) : left;
      if (left.toMillis() <= 0) {
        String message = self + " " + turn.getAction() + " took longer than its caller's timeout; raise the timeout of the call";
        throw new CallException(ErrorCode.DEADLINE_EXCEEDED, "DEADLINE_EXCEEDED", message, RetryAdvice.SAME_ID);
      }
    }
    return new Ended(crashedHost(turn.getAction()), Map.of());
  }

  TurnOutcome crashedHost(String action) {
    String message = "each attempt of " + self + " " + action + " timed out or lost its host; the turn was abandoned";
    return new TurnOutcome.Failed(Wire.refusal(ErrorCode.ABORTED, CRASHED_HOST, message), null);
  }

  /** Runs one attempt. Returns null if it timed out. */
  private TurnOutcome attempt(Turn turn, Before before, TurnToken token, TurnReplies replies, Duration cutoff) {
    Duration limit = shorter(engine.turnTimeout(turn.getAction()), cutoff);
    TurnDeadline watch = new TurnDeadline(token, replies, limit, cutoff);
    AtomicInteger calls = new AtomicInteger();
    TurnInput input =
        new TurnInput(
            self,
            turn,
            before.activation(),
            before.tags(),
            () -> environment.clock.instant().plus(limit),
            environment.clock,
            token,
            call -> environment.called(self, turn, call, calls.getAndIncrement()),
            Runnable::run,
            watch::heartbeat,
            NodeLimits.PAYLOAD_BYTES_MAX,
            replies);
    CompletableFuture<TurnOutcome> outcome = new CompletableFuture<>();
    running = true;
    try {
      watch.watch();
      engine.run(input, engine.cell(before.state()), outcome::complete);
      CompletableFuture.anyOf(outcome, watch.expired).get();
    } catch (InterruptedException e) {
      if (!token.isCancelled()) {
        Thread.currentThread().interrupt();
        throw new AssertionError("interrupted", e);
      }
    } catch (ExecutionException e) {
      throw new AssertionError(e.getCause());
    } finally {
      running = false;
      watch.stop();
    }
    environment.stubs.throwMissing();
    if (watch.stop()) {
      // Clear the interrupt flag: the action may interrupt itself on cancellation, and it runs on the test's thread.
      Thread.interrupted();
      return null;
    }
    return outcome.getNow(new TurnOutcome.Cancelled());
  }

  private static Duration shorter(Duration one, Duration other) {
    return one.compareTo(other) < 0 ? one : other;
  }
}
