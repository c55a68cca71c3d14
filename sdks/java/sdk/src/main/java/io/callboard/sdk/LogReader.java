package io.callboard.sdk;

import com.fasterxml.jackson.databind.JsonNode;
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

/** Reads and follows the log of one actor. */
record LogReader<T>(Caller caller, ActorId actor, Codec<T> codec) {
  private static final Action<JsonNode, JsonNode> PAGES = JsonMessages.action(JsonMessages.LOG, page -> page);

  LogPage<T> read(LogRange range, CallOptions options) {
    JsonNode page = caller.callQuery(actor, PAGES, ExactJson.MAPPER.valueToTree(range), options);
    List<LogEntry<T>> entries = new ArrayList<>();
    page.path("entries").forEach(entry -> entries.add(decode(entry)));
    return new LogPage<>(List.copyOf(entries), page.path("more").asBoolean());
  }

  ActionStream<LogEntry<T>> follow(long after, CallOptions options) {
    return new Follower(after, options);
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
