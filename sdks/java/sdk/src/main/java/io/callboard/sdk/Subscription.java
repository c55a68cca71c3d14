package io.callboard.sdk;

import io.callboard.gateway.v1.SubscribeResponse;
import io.callboard.sdk.internal.ChannelStream;
import io.callboard.sdk.internal.JsonValues;
import io.callboard.sdk.internal.Wire;
import io.callboard.type.v1.Payload;
import java.time.Duration;
import java.time.Instant;
import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.concurrent.TimeoutException;

/**
 * A subscription to channels. Each message is delivered at least once. If messages are lost, a {@link Missed} item is
 * delivered in their place.
 *
 * <pre>{@code
 * try (Subscription news = client.subscribe("news")) {
 *   for (ChannelItem item : news) { ... }
 * }
 * }</pre>
 *
 * <p>If the stream breaks, the subscription reconnects, to another node if necessary, and resumes where it stopped.
 * Only errors that are not retryable are thrown. One thread at a time may read items, and any thread may close the
 * subscription.
 */
public final class Subscription implements Iterable<ChannelItem>, AutoCloseable {
  private final ChannelStream stream;
  private volatile String resumeToken;

  Subscription(ChannelStream stream, String resumeToken) {
    this.stream = stream;
    this.resumeToken = resumeToken;
  }

  /**
   * Waits until the subscription is established. It receives all messages that are published from then on.
   *
   * @param timeout the maximum time to wait
   * @return this subscription
   * @throws CallException if the node rejected the subscription
   * @throws TimeoutException if the timeout expires; the subscription keeps trying to connect
   * @throws InterruptedException if the thread is interrupted
   */
  public Subscription awaitReady(Duration timeout) throws TimeoutException, InterruptedException {
    if (!stream.awaitConfirmed(timeout.toNanos())) {
      throw new TimeoutException("the subscription was not established within " + timeout + "; it keeps trying");
    }
    return this;
  }

  /**
   * Waits for the next item.
   *
   * @return the item, or empty once the subscription is closed
   * @throws CallException if the subscription failed with an error that is not retryable
   * @throws InterruptedException if the thread is interrupted
   */
  public Optional<ChannelItem> next() throws InterruptedException {
    return next(Long.MAX_VALUE);
  }

  /**
   * Waits for the next item, with a timeout.
   *
   * @param timeout the maximum time to wait
   * @return the item, or empty if the timeout expires or the subscription is closed
   * @throws CallException if the subscription failed with an error that is not retryable
   * @throws InterruptedException if the thread is interrupted
   */
  public Optional<ChannelItem> next(Duration timeout) throws InterruptedException {
    return next(timeout.toNanos());
  }

  private Optional<ChannelItem> next(long nanos) throws InterruptedException {
    SubscribeResponse response = stream.take(nanos);
    if (response == null) {
      return Optional.empty();
    }
    if (response.hasMissed()) {
      return Optional.of(new Missed(response.getMissed().getMessages()));
    }
    resumeToken = response.getMessage().getResumeToken();
    return Optional.of(message(response.getMessage()));
  }

  private static ChannelMessage message(io.callboard.gateway.v1.ChannelMessage from) {
    return new ChannelMessage(
        from.getChannel(),
        from.getId(),
        payload(from),
        from.getMetadataMap(),
        from.hasSource() ? Optional.of(Wire.actorId(from.getSource())) : Optional.empty(),
        Instant.ofEpochMilli(from.getPublishedAtMs()));
  }

  private static Payload payload(io.callboard.gateway.v1.ChannelMessage from) {
    return switch (from.getBodyCase()) {
      case JSON_TEXT -> JsonValues.payload(from.getJsonText());
      // Older nodes send a structured value instead of JSON text.
      case JSON -> JsonValues.payload(from.getJson());
      default -> from.getPayload();
    };
  }

  /**
   * Returns the position after the last message that was read. Pass this token to {@link Client#subscribeFrom} to
   * continue with the next message. Resuming works as long as the nodes still retain that message.
   *
   * @return the token. A subscription that was not started from a token may return an empty string
   *     until its first message is read
   */
  public String resumeToken() {
    String newest = resumeToken;
    return newest.isEmpty() ? stream.firstToken() : newest;
  }

  /** Returns a blocking iterator that ends when the subscription is closed or the thread is interrupted. */
  @Override
  public Iterator<ChannelItem> iterator() {
    return new Iterator<>() {
      private Optional<ChannelItem> ahead = Optional.empty();

      @Override
      public boolean hasNext() {
        try {
          ahead = ahead.isPresent() ? ahead : Subscription.this.next();
        } catch (InterruptedException e) {
          Thread.currentThread().interrupt();
        }
        return ahead.isPresent();
      }

      @Override
      public ChannelItem next() {
        if (!hasNext()) {
          throw new NoSuchElementException("the subscription is closed");
        }
        ChannelItem item = ahead.orElseThrow();
        ahead = Optional.empty();
        return item;
      }
    };
  }

  /** Closes the subscription. A thread that is waiting for an item receives an empty result. */
  @Override
  public void close() {
    stream.close();
  }
}
