package io.callboard.sdk;

import io.callboard.type.v1.Payload;
import java.time.Instant;

/**
 * A one-way call or channel message that could not be delivered.
 *
 * @param id the id of the dead letter
 * @param source the actor that sent the call or message
 * @param target the actor that was called; for a channel message, the type and key of this id are empty
 * @param action the name of the action; empty for a channel message
 * @param channel the name of the channel; empty for a call
 * @param argument the encoded argument or message; its content type is empty if there is none. See
 *     {@link #argument(Codec)}
 * @param requestId the request id of the call or message
 * @param error the reason why delivery failed
 * @param attempts the number of delivery attempts
 * @param createdAt the time at which the sending turn committed
 * @param diedAt the time at which the node stopped retrying
 */
public record DeadLetter(
    String id,
    ActorId source,
    ActorId target,
    String action,
    String channel,
    Payload argument,
    String requestId,
    CallException error,
    int attempts,
    Instant createdAt,
    Instant diedAt) {
  /**
   * Decodes the argument or message.
   *
   * @param codec the codec for the argument
   * @param <T> the type of the value
   * @return the argument
   * @throws IllegalArgumentException if the payload is not a valid value of that type
   */
  public <T> T argument(Codec<T> codec) {
    return codec.decode(argument);
  }
}
