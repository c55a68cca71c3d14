package io.callboard.sdk.testkit;

/**
 * Where a turn does something else than was recorded.
 *
 * @param line its line, counted from 1
 * @param key its actor's key
 * @param action its action
 * @param what which part of it differs
 * @param path the first place in a JSON value that differs, {@code .items[2].price}; empty for the whole
 * @param recorded what was there: JSON, a protobuf message as text, {@code REASON: message} or {@code nothing}; at most 1,000
 *     characters
 * @param played what is there now
 */
public record Difference(int line, String key, String action, What what, String path, String recorded, String played) {
  /** The parts of a turn. */
  public enum What {
    /** It fails for another reason, or only then or now. Reply and state are not compared. */
    ERROR,
    /** Its reply. */
    REPLY,
    /** The state that it leaves. */
    STATE
  }
}
