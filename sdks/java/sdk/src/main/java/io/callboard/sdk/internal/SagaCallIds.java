package io.callboard.sdk.internal;

import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;

/**
 * Generates the request ids for the calls of a saga step. The ids depend on the step instead of the turn, because a
 * later turn may retry the step. Call number I has the id {@code KEY/I}. A crash is stored as the call's outcome, so a
 * retry after a crash needs a new id: {@code KEY/I/R} after R crashes.
 */
public final class SagaCallIds {
  /** The metadata entry with the call's idempotency key, which stays the same when the request id changes. */
  static final String KEY_ENTRY = "callboard-key";

  private static final int HASH_BYTES = 4;

  private final String key;
  private final Map<String, Integer> again;
  private final boolean compensates;
  private final Set<Integer> needNewId = new TreeSet<>();
  private int next;

  /**
   * Creates the id generator for one attempt of a step.
   *
   * @param key the id prefix, which identifies the step
   * @param again how often each call has needed a new id, by call index
   * @param compensates whether this is a compensation, in which a rejected call also needs a new id
   */
  public SagaCallIds(String key, Map<String, Integer> again, boolean compensates) {
    this.key = key;
    this.again = again;
    this.compensates = compensates;
  }

  String key() {
    return key;
  }

  synchronized int next() {
    return next++;
  }

  String id(int number) {
    int times = again.getOrDefault(String.valueOf(number), 0);
    return key + "/" + number + (times == 0 ? "" : "/" + times);
  }

  synchronized void failed(int number, Throwable cause) {
    if (cause instanceof CallException error
        && (isCrash(error) || compensates && error.fromActor() && error.retry() == io.callboard.sdk.RetryAdvice.NEVER)) {
      needNewId.add(number);
    }
  }

  /**
   * Returns how often each call has needed a new id, including this attempt.
   *
   * @return the counts, by call index
   */
  public synchronized Map<String, Integer> again() {
    Map<String, Integer> more = new HashMap<>(again);
    needNewId.forEach(number -> more.merge(String.valueOf(number), 1, Integer::sum));
    return more;
  }

  /**
   * Returns whether the called actor's code or host crashed.
   *
   * @param error the error of the call
   * @return true for a crash, even if an older host did not set the {@code crashed} flag
   */
  public static boolean isCrash(CallException error) {
    return error.crashed() || Set.of("ACTION_ERROR", "TURN_CRASHED_HOST").contains(error.reason());
  }

  /**
   * Returns the request id for a call made by a turn that was itself called from a saga step, and whose own request id
   * may therefore change. Returns an empty string for other turns, for which the node derives the id.
   */
  static String nestedCallId(TurnInput input, int number) {
    String key = input.turn().getMetadataMap().get(KEY_ENTRY);
    if (key == null) {
      return "";
    }
    ActorId self = input.self();
    String caller = self.system() + "/" + self.type() + "/" + self.key();
    try {
      byte[] hash = MessageDigest.getInstance("SHA-256").digest(caller.getBytes(StandardCharsets.UTF_8));
      return key + "/" + number + "-" + HexFormat.of().formatHex(hash, 0, HASH_BYTES);
    } catch (NoSuchAlgorithmException e) {
      throw new IllegalStateException("this JVM does not support SHA-256", e);
    }
  }
}
