package io.callboard.sdk.internal;

import java.util.List;
import java.util.Objects;
import java.util.function.Function;
import java.util.stream.Stream;

/** Turns paginated responses into lazy streams. */
public final class Pages {
  private Pages() {}

  /**
   * One page.
   *
   * @param items the items of the page
   * @param next the cursor of the next page; null if there is none
   * @param <T> the type of the items
   * @param <K> the type of the cursor
   */
  public record Page<T, K>(List<T> items, K next) {}

  /**
   * Returns a stream of all items, which fetches each page when it is needed.
   *
   * @param first the cursor of the first page
   * @param load fetches the page at a cursor
   * @param <T> the type of the items
   * @param <K> the type of the cursor
   * @return the items in their order
   */
  public static <T, K> Stream<T> stream(K first, Function<K, Page<T, K>> load) {
    return Stream.iterate(
            load.apply(first),
            Objects::nonNull,
            page -> page.next() == null ? null : load.apply(page.next()))
        .flatMap(page -> page.items().stream());
  }

  /**
   * Converts a page token to a cursor. An empty token means that there are no more pages.
   *
   * @param token the token
   * @return the token, or null if it is empty
   */
  public static String more(String token) {
    return token.isEmpty() ? null : token;
  }
}
