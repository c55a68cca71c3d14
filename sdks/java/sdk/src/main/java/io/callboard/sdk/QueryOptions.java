package io.callboard.sdk;

import java.util.Objects;

/**
 * The options of a query. Each {@code with} method returns a modified copy.
 *
 * @param cursor the cursor of the previous page; empty for the first page
 * @param pageSize the number of rows in a page; 0 for the query's LIMIT, or 100
 * @param allowScan whether an ad-hoc query may run without an index
 * @param scanBudget the number of actors that an ad-hoc query may read; 0 for 100,000
 * @param call the timeout and metadata
 * @param listSize the number of rows to read from one snapshot, instead of a page; 0 for a page
 */
public record QueryOptions(String cursor, int pageSize, boolean allowScan, long scanBudget, CallOptions call, int listSize) {
  /** Selects the first page. */
  public static final QueryOptions DEFAULT = new QueryOptions("", 0, false, 0, CallOptions.DEFAULT);

  /** Checks that nothing is null. The node validates the numbers. */
  public QueryOptions {
    Objects.requireNonNull(cursor, "the cursor is null; use an empty string for the first page");
    Objects.requireNonNull(call, "call");
  }

  /**
   * Creates options without a list size.
   *
   * @param cursor the cursor of the previous page; empty for the first page
   * @param pageSize the number of rows in a page; 0 for the query's LIMIT, or 100
   * @param allowScan whether an ad-hoc query may run without an index
   * @param scanBudget the number of actors that an ad-hoc query may read; 0 for 100,000
   * @param call the timeout and metadata
   */
  public QueryOptions(String cursor, int pageSize, boolean allowScan, long scanBudget, CallOptions call) {
    this(cursor, pageSize, allowScan, scanBudget, call, 0);
  }

  /**
   * Continues after an earlier page.
   *
   * @param next that page's {@link Page#nextCursor}
   * @return the modified options
   */
  public QueryOptions withCursor(String next) {
    return new QueryOptions(next, pageSize, allowScan, scanBudget, call, listSize);
  }

  /**
   * Sets the size of a page.
   *
   * @param rows the number of rows, up to 1,000
   * @return the modified options
   */
  public QueryOptions withPageSize(int rows) {
    return new QueryOptions(cursor, rows, allowScan, scanBudget, call, listSize);
  }

  /**
   * Reads a list from one snapshot, which can be larger than a page. The node rejects options that have both sizes.
   *
   * @param rows the number of rows, up to 20,000
   * @return the modified options
   */
  public QueryOptions withListSize(int rows) {
    return new QueryOptions(cursor, pageSize, allowScan, scanBudget, call, rows);
  }

  /**
   * Lets an ad-hoc query read all actors if no index supports it.
   *
   * @return the modified options
   */
  public QueryOptions withAllowScan() {
    return new QueryOptions(cursor, pageSize, true, scanBudget, call, listSize);
  }

  /**
   * Sets the scan budget of an ad-hoc query.
   *
   * @param actors the number of actors that the query may read
   * @return the modified options
   */
  public QueryOptions withScanBudget(long actors) {
    return new QueryOptions(cursor, pageSize, allowScan, actors, call, listSize);
  }

  /**
   * Sets the timeout and metadata.
   *
   * @param options the options of the request for each page
   * @return the modified options
   */
  public QueryOptions withCall(CallOptions options) {
    return new QueryOptions(cursor, pageSize, allowScan, scanBudget, options, listSize);
  }
}
