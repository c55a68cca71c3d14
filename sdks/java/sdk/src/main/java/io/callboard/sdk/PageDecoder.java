package io.callboard.sdk;

import com.fasterxml.jackson.databind.JsonNode;
import io.callboard.sdk.internal.JsonMessages;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;

/**
 * Decodes the replies of one query. It keeps the rows as JSON, so that a caller may modify the rows that it receives.
 */
final class PageDecoder<R> {
  private final Codec<R> codec;
  private final List<JsonNode> rows = new ArrayList<>();
  private final List<String> columns = new ArrayList<>();
  private String index;

  PageDecoder(Codec<R> codec) {
    this.codec = codec;
  }

  /** Applies a message, which is a whole page or the changes of a live query. Returns the resulting page. */
  Page<R> next(JsonNode message) {
    if (message.has("changes")) {
      message.get("changes").forEach(this::splice);
    } else {
      rows.clear();
      message.required("rows").forEach(rows::add);
      columns.clear();
      message.path("columns").forEach(column -> columns.add(column.asText()));
      index = message.path("index").textValue();
    }
    return new Page<>(
        rows.stream().map(row -> codec.decode(JsonMessages.TREE.write(row))).toList(),
        Optional.ofNullable(message.path("nextCursor").textValue()),
        message.path("partial").asBoolean(),
        List.copyOf(columns),
        Optional.ofNullable(index));
  }

  private void splice(JsonNode change) {
    int start = change.path("index").asInt();
    int count = change.path("remove").asInt();
    if (start < 0 || count < 0 || count > rows.size() - start) {
      throw new IllegalArgumentException("a change does not fit the page of " + rows.size() + " rows");
    }
    List<JsonNode> replaced = rows.subList(start, start + count);
    replaced.clear();
    change.path("insert").forEach(replaced::add);
  }
}
