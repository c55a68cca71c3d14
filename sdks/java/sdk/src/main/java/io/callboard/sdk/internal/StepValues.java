package io.callboard.sdk.internal;

import com.google.protobuf.Message;
import io.callboard.sdk.Codec;
import io.callboard.sdk.internal.json.ContainerProperties;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.sdk.internal.json.JsonCodec;
import io.callboard.type.v1.Payload;
import java.util.ArrayList;
import java.util.List;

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

  /** Returns false if the next attempt would read another value than this checkpoint. */
  static boolean isKept(Object checkpoint, Payload payload) {
    if (checkpoint == null || checkpoint instanceof Message) {
      return true;
    }
    // The reader's type arguments are unknown, so only the container itself can be compared.
    boolean isGeneric = checkpoint.getClass().getTypeParameters().length > 0 || checkpoint.getClass().getClassLoader() == null;
    JsonCodec<Object> codec = isGeneric ? ANY : new JsonCodec<>(ExactJson.MAPPER, ExactJson.MAPPER.constructType(checkpoint.getClass()));
    List<String> lost = new ArrayList<>();
    try {
      ContainerProperties.report(checkpoint, isGeneric ? codec.decode(payload) : codec.readBack(checkpoint, payload), lost::add, lost::add, (_, _) -> {});
    } catch (RuntimeException differs) {
      return false;
    }
    // The reader can declare a generic container as sorted.
    return lost.stream().allMatch(it -> isGeneric && it.equals(ContainerProperties.SORTING));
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
