package io.callboard.sdk;

import java.util.List;

/**
 * The indexes, queries and projection sources of a durable type. {@link ActorSettings} has the methods that add them.
 *
 * @param indexes the indexes
 * @param queries the declared queries
 * @param sources the types whose changes this type receives
 */
public record QuerySettings(List<Index> indexes, List<Declared> queries, List<Source> sources) {
  /** No indexes, queries or sources. */
  public static final QuerySettings NONE = new QuerySettings(List.of(), List.of(), List.of());

  /** Copies the lists. */
  public QuerySettings {
    indexes = List.copyOf(indexes);
    queries = List.copyOf(queries);
    sources = List.copyOf(sources);
  }

  /**
   * An index.
   *
   * @param name the index's name
   * @param fields the indexed fields, separated by commas
   */
  public record Index(String name, String fields) {}

  /**
   * A declared query.
   *
   * @param query the query's type and name
   * @param sql the query's text
   */
  public record Declared(Query<?, ?> query, String sql) {}
}
