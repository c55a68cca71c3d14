package io.callboard.sdk.internal;

import com.google.protobuf.Message;
import io.callboard.sdk.Codec;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.sdk.internal.json.JsonCodec;
import io.callboard.type.v1.Payload;

/** Encodes the results and checkpoints of steps, and custom statuses. Unlike an action's reply, a message may be null. */
public final class StepValues {
  /** The size limit of a checkpoint or a custom status. */
  private static final int SMALL_BYTES_MAX = 16 * 1024;
  private static final Payload NULL = JsonMessages.TREE.write(null);
  private static final JsonCodec<Object> ANY = new JsonCodec<>(ExactJson.MAPPER, ExactJson.MAPPER.constructType(Object.class));

  private record Nullable<T>(ProtobufCodec<?> messages, Codec<T> codec) implements Codec<T> {
    @Override
    public Payload encode(T value) {
      return value == null ? NULL : codec.encode(value);
    }

    @Override
    public T decode(Payload payload) {
      if (payload.getContentType().isEmpty() || !ProtobufCodec.isMessage(payload) && payload.getData().equals(NULL.getData())) {
        return null;
      }
      // The parser would silently skip a field whose type a deploy has changed.
      messages.compatibility(payload).flatMap(ProtoCompatibility::problem).ifPresent(problem -> {
        throw new IllegalArgumentException("the stored " + typeName() + " does not fit this code: " + problem);
      });
      return codec.decode(payload);
    }

    @Override
    public String typeName() {
      return codec.typeName();
    }

    @Override
    public boolean mutable() {
      return false;
    }
  }

  private StepValues() {}

  /** Returns a codec that also accepts null in place of a protobuf message. */
  public static <T> Codec<T> nullable(Codec<T> codec) {
    return codec instanceof ProtobufCodec<?> messages ? new Nullable<>(messages, codec) : codec;
  }

  /** Encodes a checkpoint or a custom status, and checks its size. */
  public static Payload small(String subject, Object value) {
    Payload payload = value == null ? Payload.getDefaultInstance() : value instanceof Message message ? ProtobufCodec.payload(message) : ANY.write(value);
    if (payload.getData().size() > SMALL_BYTES_MAX) {
      throw new IllegalArgumentException(
          "the " + subject + " has " + payload.getData().size() + " bytes, the limit is " + SMALL_BYTES_MAX + "; store it elsewhere, and pass a reference");
    }
    return payload;
  }
}
