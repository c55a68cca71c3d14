package io.callboard.sdk;

/** The name of a workflow's signal, and the codec of its value. */
public record Signal<T>(String name, Codec<T> codec) {
  /**
   * A signal that has arrived.
   *
   * @param value the value, or null if the sender passed none
   * @param sender the principal that sent it, such as {@code jwt:ada}; empty if authentication is off
   */
  public record Received<T>(T value, String sender) {
    /** Creates a signal without a sender. */
    public Received(T value) {
      this(value, "");
    }
  }

  /** Describes a signal whose value is JSON or a protobuf message. Use {@code Void.class} for no value. */
  public static <T> Signal<T> of(String name, Class<T> type) {
    return new Signal<>(name, Codecs.of(type));
  }
}
