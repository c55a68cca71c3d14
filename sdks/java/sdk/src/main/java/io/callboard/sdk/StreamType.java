package io.callboard.sdk;

import io.callboard.sdk.internal.json.JsonCodec;
import java.time.Duration;
import java.util.Objects;

/**
 * A type of resumable streams. Each key names one stream. Pass the type to {@link Host.Builder#stream}. Writers and
 * readers share it.
 *
 * @param codec a JSON codec for the values
 * @param retention how long a stream is kept after its end: at least a minute, or zero for a day
 */
public record StreamType<V>(String name, Codec<V> codec, Duration retention) {
  /** Validates the codec and the retention. */
  public StreamType {
    Objects.requireNonNull(name, "name");
    if (!(codec instanceof JsonCodec<V> json) || json.isNothing()) {
      throw new IllegalArgumentException("the values of stream type " + name + " are stored as JSON; use a string, a record or Codecs.json");
    }
    if (retention.isNegative()) {
      throw new IllegalArgumentException("the retention of stream type " + name + " must not be negative, got " + retention);
    }
  }

  /** Describes a stream type whose values have this class. */
  public static <V> StreamType<V> of(String name, Class<V> values) {
    return of(name, Codecs.of(values));
  }

  /** Describes a stream type with a JSON codec. */
  public static <V> StreamType<V> of(String name, Codec<V> values) {
    return new StreamType<>(name, values, Duration.ZERO);
  }

  /** Sets how long a stream is kept after its end. */
  public StreamType<V> withRetention(Duration duration) {
    return new StreamType<>(name, codec, duration);
  }
}
