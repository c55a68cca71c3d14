package io.callboard.sdk;

import java.util.List;

/**
 * Consecutive events of a resumable stream.
 *
 * @param position the position after which a reader resumes
 * @param more whether the stream already has later events
 * @param error the error of a failed stream, and otherwise null
 */
public record StreamPage<V>(List<Event<V>> events, long position, boolean more, Status status, String error) {
  /**
   * Adds values to one part of the stream, or resets the part.
   *
   * @param reset whether a new attempt replaces the part, so that its earlier values must be dropped
   */
  public record Event<V>(long position, String part, List<V> values, boolean reset) {}

  /** The status of a stream. */
  public enum Status {
    /** Nothing was written yet. */
    ABSENT,
    /** More values may follow. */
    OPEN,
    /** The stream is complete. */
    ENDED,
    /** The writer ended the stream with an error. */
    FAILED,
    /** A caller stopped the stream. */
    STOPPED,
    /** The stream has expired or was deleted. Drop its values. */
    EXPIRED
  }
}
