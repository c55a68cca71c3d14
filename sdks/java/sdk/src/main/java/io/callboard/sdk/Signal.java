package io.callboard.sdk;

/** The name of a workflow's signal, and the codec of its value. */
public record Signal<T>(String name, Codec<T> codec) {
  /** A signal that arrived in time. Its value is null if the sender passed none. */
  public record Received<T>(T value) {}

  /** Describes a signal whose value is JSON or a protobuf message. Use {@code Void.class} for no value. */
  public static <T> Signal<T> of(String name, Class<T> type) {
    return new Signal<>(name, Codecs.of(type));
  }
}
