package io.callboard.sdk.testkit;

/**
 * A difference between a recorded turn and its replay.
 *
 * @param line the turn's line in the recording, starting at 1
 * @param key the actor's key
 * @param action the name of the action
 * @param what the part of the turn that differs
 * @param path the path of the first difference in a JSON value, such as {@code .items[2].price}; empty for the whole
 *     value
 * @param recorded the recorded value: JSON, a protobuf message in text format, {@code REASON: message} or
 *     {@code nothing}. The text has at most 1,000 characters
 * @param played the value from the replay, in the same format
 */
public record Difference(int line, String key, String action, What what, String path, String recorded, String played) {
  /** The parts of a turn. */
  public enum What {
    /**
     * Only one of the recorded turn and the replayed turn failed, or they failed for different
     * reasons. The reply and state are then not compared.
     */
    ERROR,
    /** The reply. */
    REPLY,
    /** The state after the turn. */
    STATE
  }
}
