package io.callboard.sdk;

import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.google.protobuf.Message;
import io.callboard.sdk.internal.ProtobufCodec;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.sdk.internal.json.JsonCodec;
import java.lang.reflect.Type;

/** The codecs that come with the SDK. */
public final class Codecs {
  private Codecs() {}

  /**
   * Returns a codec for protobuf messages of one type.
   *
   * @param prototype the type's default instance
   * @param <M> the type
   * @return the codec
   */
  public static <M extends Message> Codec<M> protobuf(M prototype) {
    return new ProtobufCodec<>(prototype);
  }

  /**
   * Returns a JSON codec. It supports records, beans, sealed types, collections, maps, strings,
   * numbers and {@code java.time} types.
   *
   * <p>Encoding fails if the JSON would not decode to an equal value. However, a number that is
   * declared as {@code Object} may change its class. Such a number may be decoded as an {@code Integer} or a
   * {@code Double}, if the value fits.
   *
   * @param type the type; {@code Void.class} for "no value"
   * @param <T> the type
   * @return the codec
   */
  public static <T> Codec<T> json(Class<T> type) {
    return json(ExactJson.MAPPER, type);
  }

  /**
   * Returns a JSON codec for a generic type.
   *
   * @param type the type, for example from a Jackson {@code TypeReference}
   * @param <T> the type
   * @return the codec
   */
  public static <T> Codec<T> json(Type type) {
    return json(ExactJson.MAPPER, type);
  }

  /**
   * Returns a JSON codec for a generic type.
   *
   * @param type the type, for example {@code new TypeReference<List<Entry>>() {}}
   * @param <T> the type
   * @return the codec
   */
  public static <T> Codec<T> json(TypeReference<T> type) {
    return json(ExactJson.MAPPER, type.getType());
  }

  /**
   * Returns a JSON codec that uses your own {@code ObjectMapper}.
   *
   * @param mapper the fully configured mapper
   * @param type the type of the values
   * @param <T> the type
   * @return the codec
   */
  public static <T> Codec<T> json(ObjectMapper mapper, Type type) {
    return new JsonCodec<>(mapper, mapper.constructType(type));
  }

  /** Returns a protobuf codec for a message class, and otherwise a JSON codec. */
  @SuppressWarnings("unchecked") // getDefaultInstance() returns an instance of the same class.
  static <T> Codec<T> of(Class<T> type) {
    if (!Message.class.isAssignableFrom(type)) {
      return json(type);
    }
    try {
      return (Codec<T>) protobuf((Message) type.getMethod("getDefaultInstance").invoke(null));
    } catch (ReflectiveOperationException e) {
      throw new IllegalArgumentException(type + " is not a generated protobuf message class; pass Codecs.protobuf(...) instead", e);
    }
  }

  /** Returns a JSON codec for a class with one type parameter. */
  static <T> Codec<T> generic(Class<?> container, Class<?> element) {
    requireJson(of(element));
    return json(ExactJson.MAPPER.getTypeFactory().constructParametricType(container, element));
  }

  static <T> Codec<T> requireJson(Codec<T> codec) {
    if (!codec.typeName().isEmpty()) {
      throw new IllegalArgumentException(
          codec.typeName() + " is a protobuf message, but this value is sent as JSON;"
              + " declare the query or source in the proto, or use a record with the same fields");
    }
    return codec;
  }
}
