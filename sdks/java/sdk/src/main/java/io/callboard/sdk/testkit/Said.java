package io.callboard.sdk.testkit;

import io.callboard.sdk.ActorId;
import io.callboard.sdk.Channel;
import io.callboard.type.v1.Payload;
import java.util.Map;

/**
 * A message that a committed turn published ("said") to a channel with {@code context.broadcast}. See
 * {@link TestKit#broadcasts}.
 *
 * @param channel the channel's name
 * @param payload the encoded message; see {@link #message(Channel)}
 * @param metadata the key-value pairs that were published with the message
 * @param source the actor that published the message
 */
public record Said(String channel, Payload payload, Map<String, String> metadata, ActorId source) {
  /**
   * Decodes the message.
   *
   * @param as the channel, which provides the codec
   * @param <T> the type of the message
   * @return the message
   */
  public <T> T message(Channel<T> as) {
    return as.codec().decode(payload);
  }
}
