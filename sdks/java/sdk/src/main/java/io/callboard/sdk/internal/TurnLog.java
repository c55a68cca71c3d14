package io.callboard.sdk.internal;

import io.callboard.sdk.CallException;

/**
 * Logs failed and overdue turns for the host's operator. Callers receive only a one-line error, so the stack trace is
 * logged here.
 */
final class TurnLog {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.host");

  private TurnLog() {}

  /** Logs a turn that crashed or could not run. Errors that actions throw deliberately are not logged. */
  static void ended(RunningTurn turn, TurnOutcome outcome) {
    overdue(turn);
    if (!(outcome instanceof TurnOutcome.Failed failed) || !failed.unexpected()) {
      return;
    }
    Throwable cause = failed.cause() instanceof CallException ? null : failed.cause();
    boolean badArgument = failed.error().getReason().equals(TurnEngine.BAD_ARGUMENT);
    if (badArgument && failed.cause() != null) {
      cause = DecodeFailures.unexpected(failed.cause());
    }
    // An invalid argument is the caller's mistake. The operator of the host has nothing to fix.
    boolean ofCaller = badArgument && cause == null;
    String message = failed.error().getReason() + ": " + failed.error().getMessage();
    LOG.log(ofCaller ? System.Logger.Level.WARNING : System.Logger.Level.ERROR, named(turn) + " failed: " + message, cause);
  }

  /** Logs a turn that has exceeded its own timeout or its caller's. Each timeout is logged once. */
  static void overdue(RunningTurn turn) {
    RunningTurn.Overdue overdue = turn.overdue();
    if (overdue != null) {
      LOG.log(
          overdue.ofCaller() ? System.Logger.Level.WARNING : System.Logger.Level.ERROR,
          named(turn) + " has run for " + overdue.ranMs() + " ms, over the timeout of " + overdue.limitMs()
              + (overdue.ofCaller()
                  ? " ms of its caller, which has stopped waiting; the turn's changes will still be applied"
                  : " ms, so the node will abort it; raise the action's turn timeout, or call context.heartbeat()"));
    }
  }

  private static String named(RunningTurn turn) {
    return turn.self() + " " + turn.turn().getAction() + " (attempt " + turn.turn().getAttempt() + ")";
  }
}
