package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.BeanProperty;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.jsontype.TypeSerializer;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.ser.BeanSerializerModifier;
import com.fasterxml.jackson.databind.ser.ContextualSerializer;
import com.fasterxml.jackson.databind.type.CollectionType;
import java.io.IOException;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;

/** Sorts the sets whose order differs between JVMs: those of {@code Set.of}, and a HashSet of enums. */
final class RepeatableSetSerializer extends JsonSerializer<Object> implements ContextualSerializer {
  /** The default mapper with this serializer. */
  static final ObjectMapper MAPPER = ExactJson.MAPPER.copy().registerModule(new SimpleModule("repeatable-sets").setSerializerModifier(new Modifier()));

  private final JsonSerializer<Object> collections;

  @SuppressWarnings("unchecked") // A serializer only receives values of the type that it was created for.
  private RepeatableSetSerializer(JsonSerializer<?> collections) {
    this.collections = (JsonSerializer<Object>) collections;
  }

  private static final class Modifier extends BeanSerializerModifier {
    private static final long serialVersionUID = 1L;

    @Override
    public JsonSerializer<?> modifyCollectionSerializer(
        SerializationConfig config, CollectionType type, BeanDescription description, JsonSerializer<?> serializer) {
      return new RepeatableSetSerializer(serializer);
    }
  }

  @Override
  public JsonSerializer<?> createContextual(SerializerProvider provider, BeanProperty property) throws JsonMappingException {
    return new RepeatableSetSerializer(provider.handleSecondaryContextualization(collections, property));
  }

  @Override
  public void serialize(Object value, JsonGenerator generator, SerializerProvider provider) throws IOException {
    collections.serialize(value instanceof Set<?> set && hasRandomOrder(set) ? sorted(set) : value, generator, provider);
  }

  @Override
  public void serializeWithType(Object value, JsonGenerator generator, SerializerProvider provider, TypeSerializer type) throws IOException {
    collections.serializeWithType(value, generator, provider, type);
  }

  @Override
  public boolean isEmpty(SerializerProvider provider, Object value) {
    return collections.isEmpty(provider, value);
  }

  private static boolean hasRandomOrder(Set<?> set) {
    return set.getClass().getNestHost() == Set.of().getClass().getNestHost()
        || set.getClass() == HashSet.class && !set.contains(null) && set.stream().anyMatch(Enum.class::isInstance);
  }

  private static Set<Object> sorted(Set<?> set) {
    Set<Object> sorted = new LinkedHashSet<>();
    set.stream().map(element -> Map.entry(CanonicalJson.digest(element).getData().toStringUtf8(), element))
        .sorted(Map.Entry.comparingByKey()).forEachOrdered(entry -> sorted.add(entry.getValue()));
    return sorted;
  }
}
