package io.callboard.sdk;

import java.util.List;
import java.util.Optional;

/**
 * One page of an actor's log.
 *
 * @param entries the entries
 * @param more whether the range has more entries
 * @param bounds present for {@link LogRange#withDeletions} and {@link Caller#followLogPages}
 * @param <T> the type of the values
 */
public record LogPage<T>(List<LogEntry<T>> entries, boolean more, Optional<LogBounds> bounds) {
  /**
   * Creates a page without bounds.
   *
   * @param entries the entries
   * @param more whether the range has more entries
   */
  public LogPage(List<LogEntry<T>> entries, boolean more) {
    this(entries, more, Optional.empty());
  }
}
