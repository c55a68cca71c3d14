package io.callboard.sdk.internal;

import io.callboard.host.v1.Broadcast;
import io.callboard.host.v1.Effect;
import io.callboard.host.v1.Limits;
import io.callboard.host.v1.TimerChange;
import io.callboard.host.v1.Workflow;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.type.v1.Payload;

/**
 * Checks results against the node's size limits before they are sent. A turn with an oversized result fails with an
 * error that explains the limit.
 */
public final class ResultLimits {
  /** The space reserved in a result for ids, metadata and tags. */
  private static final int RESULT_BYTES_EXTRA = 64 * 1024;

  /**
   * The size above which a client refuses to send an argument or a channel message. The node
   * enforces its own, lower limit.
   */
  public static final int PAYLOAD_BYTES_MAX = 4 * 1024 * 1024;

  private ResultLimits() {}

  /**
   * Checks the size of an argument before it is sent.
   *
   * @param argument the argument
   * @param limit the maximum size in bytes; 0 for no limit
   * @param call a description of the call, for the error message
   * @return a PAYLOAD_TOO_LARGE error, or null if the argument is within the limit
   */
  public static CallException ofArgument(Payload argument, int limit, String call) {
    if (!tooLarge(argument, limit)) {
      return null;
    }
    return new CallException(
        ErrorCode.INVALID_ARGUMENT,
        "PAYLOAD_TOO_LARGE",
        "the argument of " + call + " has " + size(argument) + " bytes, but the limit is " + limit
            + "; nothing was sent. Split the argument, or store it elsewhere and send a reference",
        RetryAdvice.NEVER);
  }

  /** Returns the exception that is thrown to an action when it exceeds a size limit. */
  static CallException overLimit(String reason, String what, long bytes, int limit) {
    return Wire.exception(refused(reason, what, bytes, limit).error());
  }

  /**
   * Checks the sizes of a result.
   *
   * @param outcome the outcome of the turn
   * @param limits the limits of the session
   * @return the same outcome, or a failure if it exceeds a limit
   */
  public static TurnOutcome enforce(TurnOutcome outcome, Limits limits) {
    if (!(outcome instanceof TurnOutcome.Replied replied)) {
      return outcome;
    }
    if (tooLarge(replied.reply(), limits.getPayloadBytesMax())) {
      return refused("PAYLOAD_TOO_LARGE", "reply", size(replied.reply()), limits.getPayloadBytesMax());
    }
    if (replied.state() != null && tooLarge(replied.state(), limits.getStateBytesMax())) {
      return refused("STATE_TOO_LARGE", "state", size(replied.state()), limits.getStateBytesMax());
    }
    return replied.workflow() == null ? outcome : enforce(replied, replied.workflow(), limits);
  }

  private static TurnOutcome enforce(TurnOutcome.Replied replied, Workflow workflow, Limits limits) {
    int payloadMax = limits.getPayloadBytesMax();
    for (Effect effect : workflow.getEffectsList()) {
      if (tooLarge(effect.getPayload(), payloadMax)) {
        return refused("PAYLOAD_TOO_LARGE", "argument of an effect", size(effect.getPayload()), payloadMax);
      }
    }
    for (TimerChange timer : workflow.getTimersList()) {
      if (tooLarge(timer.getCall().getPayload(), payloadMax)) {
        return refused("PAYLOAD_TOO_LARGE", "argument of a timer", size(timer.getCall().getPayload()), payloadMax);
      }
    }
    for (Broadcast broadcast : workflow.getBroadcastsList()) {
      if (tooLarge(broadcast.getPayload(), payloadMax)) {
        return refused("PAYLOAD_TOO_LARGE", "message to a channel", size(broadcast.getPayload()), payloadMax);
      }
    }
    long whole =
        (long) workflow.getSerializedSize()
            + size(replied.reply())
            + (replied.state() == null ? 0 : size(replied.state()));
    int wholeMax = limits.getMessageBytesMax() - RESULT_BYTES_EXTRA;
    if (limits.getMessageBytesMax() > 0 && whole > wholeMax) {
      return refused("PAYLOAD_TOO_LARGE", "result with its effects and broadcasts", whole, wholeMax);
    }
    return replied;
  }

  private static String remedy(String reason) {
    return switch (reason) {
      case "STATE_TOO_LARGE" -> "remove old data, split it over several actors, or store it elsewhere";
      case "METADATA_TOO_LARGE" -> "put large values into the reply";
      default -> "send it in parts, or store it elsewhere and send a reference";
    };
  }

  private static boolean tooLarge(Payload payload, int limit) {
    return limit > 0 && size(payload) > limit;
  }

  private static int size(Payload payload) {
    return payload.getData().size();
  }

  private static TurnOutcome.Failed refused(String reason, String what, long bytes, int limit) {
    String message =
        "the " + what + " has " + bytes + " bytes, but the node's limit is " + limit
            + "; the turn had no effect, and a retry fails the same way: " + remedy(reason);
    ErrorCode code = reason.startsWith("STATE") ? ErrorCode.FAILED_PRECONDITION : ErrorCode.INVALID_ARGUMENT;
    return new TurnOutcome.Failed(Wire.refusal(code, reason, message), null);
  }
}
