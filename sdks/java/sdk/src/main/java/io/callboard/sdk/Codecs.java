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
}
