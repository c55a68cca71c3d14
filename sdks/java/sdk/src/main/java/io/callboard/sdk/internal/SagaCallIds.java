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
 * Generates the request ids for the calls of a saga step. A later turn may retry the step and must
 * use the same ids, so the ids are derived from the step and not from the turn.
 *
 * <p>A call's id is {@code KEY/I}, where KEY identifies the step and I is the call's index. If the
 * called actor crashes, the crash is stored as the outcome for that id. A retry therefore needs a
 * new id, which is {@code KEY/I/R} after R crashes.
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
   * @param compensates true for a compensation. A compensation's call also needs a new id after the called actor has
   *     rejected the call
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
   * Returns the request id for a nested call: a saga step calls actor A, and A calls actor B. A's
   * request id changes when it is retried after a crash. The id of the call to B is therefore
   * derived from A's idempotency key, which does not change.
   *
   * <p>Returns an empty string if the turn is not part of a saga. The node then derives the id.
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
