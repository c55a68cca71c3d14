package io.callboard.sdk;

import com.fasterxml.jackson.databind.JsonNode;
import io.callboard.sdk.internal.JsonMessages;
import io.callboard.sdk.internal.json.ExactJson;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Locale;

/** One resumable stream. Create the handle with {@link Client#resumableStream}. Its methods throw {@link CallException}. */
public final class ResumableStream<V> {
  private static final Action<Void, Void> STOP = Action.json("stop", Void.class, Void.class);

  private final Client client;
  private final StreamType<V> type;
  private final ActorId id;
  private final CallOptions options;

  ResumableStream(Client client, StreamType<V> type, String key, CallOptions options) {
    this.client = client;
    this.type = type;
    this.id = ActorId.of(type.name(), key);
    this.options = options;
  }

  /** Returns a handle whose calls have these options. When following, the timeout applies only to the first page. */
  public ResumableStream<V> with(CallOptions callOptions) {
    return new ResumableStream<>(client, type, id.key(), callOptions);
  }

  /**
   * Returns the pages after a position, which is 0 for the whole stream. The iterator resumes after a broken connection,
   * and ends with the stream. Closing it does not stop the stream.
   */
  public ActionStream<StreamPage<V>> follow(long after) {
    return new Follower(after);
  }

  /** Returns the values so far, without waiting for further ones. */
  public StreamContent<V> current() {
    return read(false);
  }

  /** Waits for the stream's end, and returns its values. */
  public StreamContent<V> result() {
    return read(true);
  }

  /** Ends the stream at once, and keeps its values. The writer learns of it with its next batch. */
  public void stop() {
    client.call(id, STOP, null, options);
  }

  private StreamContent<V> read(boolean toEnd) {
    StreamContent<V> content = new StreamContent<>();
    try (ActionStream<StreamPage<V>> pages = follow(0)) {
      for (StreamPage<V> page : pages) {
        content.apply(page);
        if (!toEnd && !page.more()) {
          break;
        }
      }
    }
    return content;
  }

  private StreamPage<V> decode(JsonNode page) {
    List<StreamPage.Event<V>> events = new ArrayList<>();
    for (JsonNode event : page.path("events")) {
      List<V> values = new ArrayList<>();
      event.path("values").forEach(value -> values.add(type.codec().decode(JsonMessages.TREE.write(value))));
      events.add(
          new StreamPage.Event<>(
              event.path("position").asLong(), event.path("part").asText(), Collections.unmodifiableList(values), event.path("reset").asBoolean()));
    }
    StreamPage.Status status = StreamPage.Status.valueOf(page.path("status").asText().toUpperCase(Locale.ROOT));
    String error = page.path("error").textValue();
    return new StreamPage<>(List.copyOf(events), page.path("position").asLong(), page.path("more").asBoolean(), status, error);
  }

  /** Resumes after the last returned page. */
  private final class Follower implements ActionStream<StreamPage<V>> {
    private final ActionStream<StreamPage<V>> pages;
    private long position;

    Follower(long after) {
      position = after;
      Action<JsonNode, StreamPage<V>> read = JsonMessages.action("read", ResumableStream.this::decode);
      pages = client.streamQuery(id, read, () -> ExactJson.MAPPER.createObjectNode().put("after", position), options);
    }

    @Override
    public boolean hasNext() {
      return pages.hasNext();
    }

    @Override
    public StreamPage<V> next() {
      StreamPage<V> page = pages.next();
      position = page.position();
      if (!page.more() && page.status() != StreamPage.Status.ABSENT && page.status() != StreamPage.Status.OPEN) {
        pages.close();
      }
      return page;
    }

    @Override
    public void close() {
      pages.close();
    }
  }
}
