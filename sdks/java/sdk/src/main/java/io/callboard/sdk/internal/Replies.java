package io.callboard.sdk.internal;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.CallOptions;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.type.v1.Payload;
import java.util.Map;

/** Decodes the replies of calls. */
public final class Replies {
  private Replies() {}

  /**
   * Decodes a reply. A failure is reported as a call error, because it means that the caller and the actor disagree on
   * the type.
   *
   * @param target the actor that replied
   * @param action the action that was called
   * @param reply the reply
   * @param <O> the type of the reply
   * @return the value
   * @throws CallException if the reply cannot be decoded
   */
  public static <O> O decode(ActorId target, Action<?, O> action, Payload reply) {
    try {
      return action.output().decode(reply);
    } catch (IllegalArgumentException e) {
      throw new CallException(
          ErrorCode.INTERNAL,
          "UNDECODABLE_REPLY",
          "the reply of " + target + " " + action.name() + " cannot be read: " + e.getMessage(),
          RetryAdvice.NEVER);
    }
  }

  /**
   * Passes reply metadata to the call's listener, if it has one.
   *
   * @param options the call options
   * @param entries the reply metadata
   */
  public static void notifyListener(CallOptions options, Map<String, String> entries) {
    if (!entries.isEmpty()) {
      options.replyMetadataListener().ifPresent(listener -> listener.accept(entries));
    }
  }
}
