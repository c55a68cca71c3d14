package io.callboard.sdk.internal;

import io.callboard.host.v1.Turn;
import io.callboard.host.v1.TurnMessage;
import io.callboard.type.v1.Payload;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CancellationException;
import java.util.function.Consumer;

/** Handles a turn's reply metadata and its flow-controlled stream messages. Thread-safe. */
public final class TurnReplies {
  /**
   * The overhead of one message, in bytes. Each message reduces the flow control window by its size
   * plus this overhead.
   */
  private static final int MESSAGE_COST = 64;
  /** The maximum total size of the names and values in reply metadata. */
  private static final int METADATA_BYTES_MAX = 8 * 1024;

  private final Turn turn;
  private final TurnToken token;
  private final Consumer<TurnMessage> reader;
  private volatile Map<String, String> metadata = Map.of();
  private long window;
  private volatile boolean begun;
  private volatile boolean blocked;
  private volatile long lastMessageAt;

  /**
   * Creates the instance for one turn.
   *
   * @param turn the turn
   * @param token the turn's cancellation token
   * @param reader receives the stream messages
   */
  public TurnReplies(Turn turn, TurnToken token, Consumer<TurnMessage> reader) {
    this.turn = turn;
    this.token = token;
    this.reader = reader;
    this.window = Integer.toUnsignedLong(turn.getWindowBytes());
  }

  /**
   * Returns the reply metadata that was not yet sent with a message.
   *
   * @return an unmodifiable map
   */
  public Map<String, String> metadata() {
    return metadata;
  }

  /**
   * Extends the flow control window. Also wakes a blocked turn, so that it notices a cancellation.
   *
   * @param bytes the number of bytes to add
   */
  public synchronized void grant(long bytes) {
    window += bytes;
    notifyAll();
  }

  synchronized void attach(String name, String value) {
    Map<String, String> all = new HashMap<>(metadata);
    all.put(Objects.requireNonNull(name, "name"), Objects.requireNonNull(value, "value"));
    int bytes = all.entrySet().stream().mapToInt(e -> (e.getKey() + e.getValue()).getBytes(StandardCharsets.UTF_8).length).sum();
    if (bytes > METADATA_BYTES_MAX) {
      throw ResultLimits.overLimit("METADATA_TOO_LARGE", "reply metadata", bytes, METADATA_BYTES_MAX);
    }
    metadata = Map.copyOf(all);
  }

  /** Sends a message as soon as the window allows. */
  synchronized void send(Payload payload) {
    try {
      while (window <= 0 && !token.isCancelled()) {
        blocked = true;
        wait();
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new CancellationException("interrupted while waiting for the reader");
    } finally {
      lastMessageAt = System.nanoTime();
      blocked = false;
    }
    token.throwIfCancelled();
    window -= payload.getData().size() + MESSAGE_COST;
    TurnMessage.Builder message = TurnMessage.newBuilder().setTurnId(turn.getTurnId()).setPayload(payload);
    if (!begun) {
      begun = true;
      message.putAllReplyMetadata(metadata);
      metadata = Map.of();
    }
    // Mark the turn as blocked to pause its timeout. In the test kit, accept() blocks until the
    // test asks for the next message.
    blocked = true;
    try {
      reader.accept(message.build());
    } finally {
      lastMessageAt = System.nanoTime();
      blocked = false;
    }
  }

  /**
   * Returns whether a message has been sent.
   *
   * @return false before the first message
   */
  public boolean hasSent() {
    return begun;
  }

  /**
   * Returns when the turn's timeout started. The timeout restarts with each message, and does not
   * run while the turn is blocked by its reader.
   *
   * @param since when the timeout would have started if the turn had sent no messages, as a {@link System#nanoTime}
   *     value
   * @return the actual start, as a {@link System#nanoTime} value
   */
  public long timeoutStart(long since) {
    if (blocked) {
      return System.nanoTime();
    }
    return begun && lastMessageAt - since > 0 ? lastMessageAt : since;
  }
}
