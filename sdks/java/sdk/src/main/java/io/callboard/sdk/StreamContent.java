package io.callboard.sdk;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;

/** The current values of a resumable stream. Not thread-safe. */
public final class StreamContent<V> {
  private final Map<String, List<V>> parts = new LinkedHashMap<>();
  private StreamPage.Status status = StreamPage.Status.ABSENT;
  private String error;
  private long position;

  /** Creates the content of a stream without values. */
  public StreamContent() {}

  /** Adds the next page. */
  public void apply(StreamPage<V> page) {
    for (StreamPage.Event<V> event : page.events()) {
      if (event.reset()) {
        parts.remove(event.part());
      }
      if (!event.values().isEmpty()) {
        parts.computeIfAbsent(event.part(), part -> new ArrayList<>()).addAll(event.values());
      }
    }
    status = page.status();
    error = page.error();
    position = page.position();
    if (status == StreamPage.Status.EXPIRED) {
      parts.clear();
    }
  }

  /** Returns the values part by part, in the order of the parts' first values. */
  public List<V> values() {
    return parts.values().stream().flatMap(List::stream).toList();
  }

  /** Joins the values that are strings. */
  public String text() {
    return values().stream().map(StreamContent::textOf).collect(Collectors.joining());
  }

  /** Returns the stream's status. */
  public StreamPage.Status status() {
    return status;
  }

  /** Returns the error of a failed stream. */
  public Optional<String> error() {
    return Optional.ofNullable(error);
  }

  /** Returns the position after which a reader resumes. */
  public long position() {
    return position;
  }

  private static String textOf(Object value) {
    if (value instanceof JsonNode node && node.isTextual()) {
      return node.textValue();
    }
    return value instanceof String text ? text : "";
  }
}
