package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.BeanProperty;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.jsontype.TypeSerializer;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;
import com.fasterxml.jackson.databind.ser.ContextualSerializer;
import com.fasterxml.jackson.databind.type.MapType;
import java.io.IOException;
import java.util.Map;
import java.util.SortedMap;
import java.util.Spliterator;
import java.util.TreeMap;

/**
 * Serializes maps deterministically, so that equal states have equal bytes. An ordered map, such as
 * a LinkedHashMap, keeps its order. Any other map is sorted by key.
 */
final class DeterministicMapSerializer extends JsonSerializer<Object> implements ContextualSerializer {
  private final JsonSerializer<Object> maps;

  private DeterministicMapSerializer(JsonSerializer<Object> maps) {
    this.maps = maps;
  }

  static final class Modifier extends BeanSerializerModifier {
    private static final long serialVersionUID = 1L;

    @Override
    @SuppressWarnings("unchecked") // A serializer only receives values of the type that it was created for.
    public JsonSerializer<?> modifyMapSerializer(
        SerializationConfig config, MapType type, BeanDescription description, JsonSerializer<?> serializer) {
      return new DeterministicMapSerializer((JsonSerializer<Object>) serializer);
    }
  }

  @Override
  @SuppressWarnings("unchecked") // A serializer only receives values of the type that it was created for.
  public JsonSerializer<?> createContextual(SerializerProvider provider, BeanProperty property)
      throws JsonMappingException {
    return new DeterministicMapSerializer((JsonSerializer<Object>) provider.handleSecondaryContextualization(maps, property));
  }

  @Override
  public void serialize(Object value, JsonGenerator generator, SerializerProvider provider) throws IOException {
    maps.serialize(ordered(value), generator, provider);
  }

  @Override
  public void serializeWithType(
      Object value, JsonGenerator generator, SerializerProvider provider, TypeSerializer type) throws IOException {
    maps.serializeWithType(value, generator, provider, type);
  }

  @Override
  public boolean isEmpty(SerializerProvider provider, Object value) {
    return maps.isEmpty(provider, value);
  }

  /** Asks the keys, because wrappers such as {@code Collections.unmodifiableMap} hide the map's class. */
  private static boolean isOrdered(Map<?, ?> map) {
    return map instanceof SortedMap || map.keySet().spliterator().hasCharacteristics(Spliterator.ORDERED);
  }

  private static Object ordered(Object value) {
    if (!(value instanceof Map<?, ?> map) || map.size() < 2 || isOrdered(map)) {
      return value;
    }
    try {
      return new TreeMap<>(map);
    } catch (ClassCastException | NullPointerException e) {
      // Leave the map unsorted, because its keys are not comparable or a key is null. The
      // serializer will report a null key with its path.
      return map;
    }
  }
}
