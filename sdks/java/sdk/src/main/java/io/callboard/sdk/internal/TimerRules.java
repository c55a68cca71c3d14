package io.callboard.sdk.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.callboard.sdk.ActorCall;
import io.callboard.sdk.ActorDefinition;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.ActorSettings;
import io.callboard.sdk.CallException;
import io.callboard.sdk.Durability;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.Kind;
import io.callboard.sdk.RetryAdvice;
import java.util.Locale;
import java.util.regex.Pattern;

/**
 * Validates the named timers of one actor type as a node does. Checking in the host gives the error a stack trace that
 * shows the invalid call.
 */
public final class TimerRules {
  /** The metadata entry with the name of the timer that made a call. */
  public static final String TIMER_ENTRY = "callboard-timer";

  private static final int NAME_BYTES_MAX = 128;
  /**
   * Matches valid timer names. Unpaired surrogates are invalid because UTF-8 cannot encode them, so
   * two different names could be encoded to the same bytes.
   */
  private static final Pattern NAME = Pattern.compile("[^\\p{Cc}\\p{Cs}]+");

  private final ActorDefinition<?, ?> type;
  private final boolean pooled;

  TimerRules(ActorDefinition<?, ?> type, ActorSettings settings) {
    this.type = type;
    this.pooled = type.kind() == Kind.POOLED || settings.pool() != null;
  }

  /** Throws CallException if the actor cannot have a timer of this name. */
  void checkName(String name) {
    if (name == null || name.getBytes(UTF_8).length > NAME_BYTES_MAX || !NAME.matcher(name).matches()) {
      throw refusal(name, "a timer name must have 1 to " + NAME_BYTES_MAX + " bytes and no control characters");
    }
    if (pooled || type.durability() != Durability.DURABLE) {
      String kind = pooled ? "pooled" : type.durability().name().toLowerCase(Locale.ROOT);
      throw refusal(
          name, "only durable types have named timers, and " + type.name() + " is " + kind + ". Use tell with a delay");
    }
  }

  /** Throws CallException if a timer of this actor cannot make the call. */
  void checkCall(String name, ActorId self, ActorCall<?, ?> call) {
    checkName(name);
    if (!isSelf(call.target(), self)) {
      throw refusal(name, "a timer can only call its own actor, " + self + ", not " + call.target() + ". Use tell with a delay");
    }
    String action = call.action().name();
    if (type.binding(action) == null) {
      throw refusal(name, "actor type " + type.name() + " has no action \"" + action + "\"");
    }
    if (type.binding(action).readOnly()) {
      throw refusal(name, "its action \"" + action + "\" is read-only");
    }
  }

  private static boolean isSelf(ActorId target, ActorId self) {
    return (target.system().isEmpty() || target.system().equals(self.system()))
        && target.type().equals(self.type())
        && (target.key().isEmpty() ? target.type() : target.key()).equals(self.key());
  }

  private static CallException refusal(String name, String problem) {
    String message = "timer \"" + name + "\" cannot be changed: " + problem;
    return new CallException(ErrorCode.INVALID_ARGUMENT, "INVALID_ARGUMENT", message, RetryAdvice.NEVER);
  }
}
