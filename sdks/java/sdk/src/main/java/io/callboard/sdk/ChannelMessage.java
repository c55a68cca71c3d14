package io.callboard.sdk;

import io.callboard.type.v1.Payload;
import java.time.Instant;
import java.util.Map;
import java.util.Optional;

/**
 * A message that was published to a channel.
 *
 * @param channel the channel's name
 * @param id the message id, which stays the same if the message is delivered twice
 * @param payload the encoded message; see {@link #message(Channel)}
 * @param metadata the key-value pairs that were published with the message
 * @param source the actor that published the message; empty if a client published it
 * @param publishedAt the time of publication
 */
public record ChannelMessage(
    String channel,
    String id,
    Payload payload,
    Map<String, String> metadata,
    Optional<ActorId> source,
    Instant publishedAt)
    implements ChannelItem {
  /**
   * Decodes the message.
   *
   * @param as the channel, which provides the codec
   * @param <T> the type of the message
   * @return the message
   * @throws IllegalArgumentException if the payload is not a valid message of that type
   */
  public <T> T message(Channel<T> as) {
    return as.codec().decode(payload);
  }
}
