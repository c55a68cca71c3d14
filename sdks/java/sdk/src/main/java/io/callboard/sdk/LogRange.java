package io.callboard.sdk;

/**
 * Selects a page of a log. Each {@code with} method returns a modified copy.
 *
 * @param after the exclusive lower position; 0 for no bound
 * @param before the exclusive upper position; 0 for no bound
 * @param limit the maximum number of entries, up to 1,000
 * @param newestFirst whether the page starts at the upper end
 * @param deletions whether the page has its {@link LogPage#bounds}
 */
public record LogRange(long after, long before, int limit, boolean newestFirst, boolean deletions) {
  /** Validates the range. */
  public LogRange {
    if (after < 0 || before < 0 || limit < 1) {
      throw new IllegalArgumentException(
          "a log range needs positions from 0 and a limit from 1, got after " + after + ", before " + before + ", limit " + limit);
    }
  }

  /**
   * Creates a range whose page has no bounds.
   *
   * @param after the exclusive lower position; 0 for no bound
   * @param before the exclusive upper position; 0 for no bound
   * @param limit the maximum number of entries, up to 1,000
   * @param newestFirst whether the page starts at the upper end
   */
  public LogRange(long after, long before, int limit, boolean newestFirst) {
    this(after, before, limit, newestFirst, false);
  }

  /**
   * Selects the oldest entries, oldest first.
   *
   * @param limit the maximum number of entries
   * @return the range
   */
  public static LogRange oldest(int limit) {
    return new LogRange(0, 0, limit, false);
  }

  /**
   * Selects the newest entries, newest first.
   *
   * @param limit the maximum number of entries
   * @return the range
   */
  public static LogRange newest(int limit) {
    return new LogRange(0, 0, limit, true);
  }

  /**
   * Sets the lower bound.
   *
   * @param position the exclusive position
   * @return the modified range
   */
  public LogRange withAfter(long position) {
    return new LogRange(position, before, limit, newestFirst, deletions);
  }

  /**
   * Sets the upper bound.
   *
   * @param position the exclusive position
   * @return the modified range
   */
  public LogRange withBefore(long position) {
    return new LogRange(after, position, limit, newestFirst, deletions);
  }

  /**
   * Asks for the page's {@link LogPage#bounds}.
   *
   * @return the modified range
   */
  public LogRange withDeletions() {
    return new LogRange(after, before, limit, newestFirst, true);
  }
}
