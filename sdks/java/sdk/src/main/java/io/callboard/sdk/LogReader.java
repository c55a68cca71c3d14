package io.callboard.sdk;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.google.protobuf.ByteString;
import io.callboard.sdk.internal.JsonMessages;
import io.callboard.sdk.internal.Replies;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.sdk.internal.json.JsonCodec;
import io.callboard.type.v1.Payload;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.Optional;

/** Reads and follows the log of one actor. */
record LogReader<T>(Caller caller, ActorId actor, Codec<T> codec) {
  private static final Action<JsonNode, JsonNode> PAGES = JsonMessages.action(JsonMessages.LOG, page -> page);

  LogPage<T> read(LogRange range, CallOptions options) {
    ObjectNode argument = ExactJson.MAPPER.valueToTree(range);
    if (!range.deletions()) {
      // Nodes before release 0.2.0 reject the field, even if it is false.
      argument.remove("deletions");
    }
    return decodePage(caller.callQuery(actor, PAGES, argument, options));
  }

  ActionStream<LogEntry<T>> follow(long after, CallOptions options) {
    return new Follower(after, options);
  }

  ActionStream<LogPage<T>> followPages(long after, CallOptions options) {
    return new PageFollower(after, options);
  }

  private LogPage<T> decodePage(JsonNode page) {
    List<LogEntry<T>> entries = new ArrayList<>();
    page.path("entries").forEach(entry -> entries.add(decode(entry)));
    Optional<LogBounds> bounds =
        Optional.ofNullable(page.get("firstPosition")).map(first -> new LogBounds(first.asLong(), page.path("exists").asBoolean()));
    return new LogPage<>(List.copyOf(entries), page.path("more").asBoolean(), bounds);
  }

  private LogEntry<T> decode(JsonNode entry) {
    long position = entry.path("position").asLong();
    T value = Replies.decode(actor, new Action<>(JsonMessages.LOG + " at position " + position, codec, codec), payload(entry));
    return new LogEntry<>(position, Instant.parse(entry.path("time").asText()), value);
  }

  /**
   * Returns the entry as it was appended. A JSON codec gets the ProtoJSON of a message, if the node knows its type.
   */
  private Payload payload(JsonNode entry) {
    if (!entry.has("contentType") || codec instanceof JsonCodec && entry.hasNonNull("value")) {
      return JsonMessages.TREE.write(entry.get("value"));
    }
    return Payload.newBuilder()
        .setContentType(entry.path("contentType").asText())
        .setTypeUrl(entry.path("typeUrl").asText())
        .setData(ByteString.copyFrom(Base64.getDecoder().decode(entry.path("data").asText())))
        .build();
  }

  /** Returns pages with their bounds, and resumes after the last returned entry. */
  private final class PageFollower implements ActionStream<LogPage<T>> {
    private final ActionStream<JsonNode> pages;
    private long position;

    PageFollower(long after, CallOptions options) {
      position = after;
      pages =
          caller.streamQuery(actor, PAGES, () -> ExactJson.MAPPER.createObjectNode().put("after", position).put("deletions", true), options);
    }

    @Override
    public boolean hasNext() {
      return pages.hasNext();
    }

    @Override
    public LogPage<T> next() {
      JsonNode page = pages.next();
      page.path("entries").forEach(entry -> position = entry.path("position").asLong());
      return decodePage(page);
    }

    @Override
    public void close() {
      pages.close();
    }
  }

  /** Flattens the pages. The stream reconnects only between pages, so it resumes after the last returned entry. */
  private final class Follower implements ActionStream<LogEntry<T>> {
    private final ActionStream<JsonNode> pages;
    private Iterator<JsonNode> entries = Collections.emptyIterator();
    private long position;
    private volatile boolean closed;

    Follower(long after, CallOptions options) {
      position = after;
      pages = caller.streamQuery(actor, PAGES, () -> ExactJson.MAPPER.createObjectNode().put("after", position), options);
    }

    @Override
    public boolean hasNext() {
      while (!entries.hasNext() && pages.hasNext()) {
        entries = pages.next().path("entries").elements();
      }
      return !closed && entries.hasNext();
    }

    @Override
    public LogEntry<T> next() {
      if (!entries.hasNext() && !hasNext()) {
        throw new NoSuchElementException("the stream is closed");
      }
      JsonNode entry = entries.next();
      position = entry.path("position").asLong();
      return decode(entry);
    }

    @Override
    public void close() {
      closed = true;
      pages.close();
    }
  }
}
