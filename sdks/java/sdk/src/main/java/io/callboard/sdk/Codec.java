package io.callboard.sdk;

import io.callboard.type.v1.Payload;

/**
 * Encodes and decodes values of one type. See {@link Codecs} for protobuf and JSON codecs.
 *
 * @param <T> the type of the values
 */
public interface Codec<T> {
  /**
   * Encodes a value.
   *
   * @param value the value; null means "no value" if the codec allows it
   * @return the bytes with their content type
   */
  Payload encode(T value);

  /**
   * Decodes a value.
   *
   * @param payload the bytes with their content type; an empty content type means "no value"
   * @return the value
   * @throws IllegalArgumentException if the payload is not a valid value of this type; the message gives the reason
   */
  T decode(Payload payload);

  /**
   * Returns the full name of the protobuf message type.
   *
   * @return the name, or an empty string if the values are not protobuf messages
   */
  String typeName();

  /**
   * Returns whether decoded values can be modified in place. A failed turn may have modified such a
   * value, so the host must decode the state again before the next turn.
   *
   * @return false only if values are immutable
   */
  boolean mutable();
}
