package io.callboard.sdk.internal;

import io.callboard.sdk.Codec;
import io.callboard.sdk.internal.json.JsonDiff;
import io.callboard.type.v1.Payload;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Detects read-only actions that modify a mutable state in place. Such changes are never stored, and an action may make
 * them just to build its reply. A change is therefore not an error, and only one warning is logged per action.
 */
final class ReadOnlyChangeDetector {
  /** The number of turns that are checked per action. Each check encodes the state twice. */
  private static final int TURNS = 100;

  private static final System.Logger LOG = new EscapingLogger("io.callboard.host");

  private final Map<String, AtomicInteger> left = new ConcurrentHashMap<>();

  /** Encodes the state before a read-only action runs. Returns null if this turn is not checked. */
  <S> Payload before(TurnInput input, Codec<S> codec, S state) {
    if (!codec.mutable() || state == null || left(input).getAndDecrement() <= 0) {
      return null;
    }
    return written(codec, state);
  }

  /** Logs a warning if the read-only action changed the state. */
  <S> void after(TurnInput input, Codec<S> codec, S state, Payload before) {
    Payload after = before == null ? null : written(codec, state);
    String changed = after == null || after.equals(before) ? null : JsonDiff.between(before, after);
    if (changed != null) {
      left(input).set(0);
      LOG.log(
          System.Logger.Level.WARNING,
          input.self() + " " + input.turn().getAction() + " is read-only, so its change to state" + changed
              + " is discarded: define it with action(...) to keep the change, or modify a copy");
    }
  }

  private AtomicInteger left(TurnInput input) {
    return left.computeIfAbsent(input.turn().getAction(), action -> new AtomicInteger(TURNS));
  }

  private static <S> Payload written(Codec<S> codec, S state) {
    try {
      return StateCell.write(codec, state);
    } catch (RuntimeException e) {
      // Skip the check. The encoding error is reported when a turn tries to store this state.
      return null;
    }
  }
}
