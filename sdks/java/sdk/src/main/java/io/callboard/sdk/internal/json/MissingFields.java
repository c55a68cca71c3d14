package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.MapperFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyName;
import com.fasterxml.jackson.databind.SerializationConfig;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.google.protobuf.ByteString;
import io.callboard.type.v1.Payload;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;
import java.util.stream.Stream;

/**
 * Gives the fields that a stored state lacks their values from the initial state. It fills only properties that the
 * mapper always writes, because any other may be missing after a turn has cleared it.
 */
final class MissingFields {
  /** A property that is always written, and the other names under which it is read. */
  private record Property(String name, List<String> aliases, JavaType type) {}

  private final ObjectMapper mapper;
  private final JavaType stateType;
  private final Supplier<Payload> initial;
  /** Has one entry for each class in the state's declaration. */
  private final Map<JavaType, List<Property>> properties = new ConcurrentHashMap<>();

  MissingFields(ObjectMapper mapper, JavaType stateType, Supplier<Payload> initial) {
    this.mapper = mapper;
    this.stateType = stateType;
    this.initial = initial;
  }

  /** Returns the state with the missing fields, or the same object if none was added. */
  Payload fill(Payload stored) throws IOException {
    JsonNode state = ExactJson.MAPPER.readTree(stored.getData().newInput());
    List<List<String>> paths = new ArrayList<>();
    findMissing(state, stateType, List.of(), paths);
    if (paths.isEmpty()) {
      return stored;
    }
    JsonNode source = ExactJson.MAPPER.readTree(initial.get().getData().newInput());
    boolean isFilled = false;
    for (List<String> path : paths) {
      JsonNode value = at(source, path);
      if (!value.isMissingNode()) {
        ObjectNode parent = (ObjectNode) at(state, path.subList(0, path.size() - 1));
        parent.set(path.getLast(), value);
        isFilled = true;
      }
    }
    return isFilled ? stored.toBuilder().setData(ByteString.copyFrom(ExactJson.MAPPER.writeValueAsBytes(state))).build() : stored;
  }

  private void findMissing(JsonNode value, JavaType type, List<String> path, List<List<String>> found) {
    if (!value.isObject()) {
      return;
    }
    for (Property property : properties.computeIfAbsent(type, this::alwaysWritten)) {
      JsonNode field = value.get(property.name());
      if (field == null ? hasOtherName(value, property) : !field.isObject()) {
        continue;
      }
      List<String> inner = Stream.concat(path.stream(), Stream.of(property.name())).toList();
      if (field == null) {
        found.add(inner);
      } else {
        findMissing(field, property.type(), inner, found);
      }
    }
  }

  private boolean hasOtherName(JsonNode object, Property property) {
    boolean ignoresCase = mapper.isEnabled(MapperFeature.ACCEPT_CASE_INSENSITIVE_PROPERTIES);
    return property.aliases().stream().anyMatch(object::has)
        || ignoresCase && object.properties().stream().anyMatch(field -> field.getKey().equalsIgnoreCase(property.name()));
  }

  private List<Property> alwaysWritten(JavaType type) {
    // The initial state may hold another subtype or other entries, so only plain records and beans have known fields.
    if (type.isAbstract() || type.isContainerType() || type.getRawClass().getName().startsWith("java.")) {
      return List.of();
    }
    SerializationConfig config = mapper.getSerializationConfig();
    BeanDescription bean = config.introspect(type);
    if (config.getAnnotationIntrospector().findPolymorphicTypeInfo(config, bean.getClassInfo()) != null) {
      return List.of();
    }
    JsonInclude.Value ofClass = bean.findPropertyInclusion(config.getDefaultPropertyInclusion(type.getRawClass()));
    List<Property> found = new ArrayList<>();
    for (BeanPropertyDefinition property : bean.findProperties()) {
      JsonInclude.Value ofType = config.getConfigOverride(property.getRawPrimaryType()).getIncludeAsProperty();
      JsonInclude.Include inclusion = JsonInclude.Value.mergeAll(ofClass, ofType, property.findInclusion()).getValueInclusion();
      boolean isAlways = inclusion == JsonInclude.Include.ALWAYS || inclusion == JsonInclude.Include.USE_DEFAULTS;
      if (isAlways && property.couldSerialize() && property.couldDeserialize()) {
        found.add(new Property(property.getName(), aliases(property), property.getPrimaryType()));
      }
    }
    return found;
  }

  private List<String> aliases(BeanPropertyDefinition property) {
    return Stream.of(property.getConstructorParameter(), property.getSetter(), property.getField(), property.getGetter())
        .filter(Objects::nonNull)
        .map(mapper.getDeserializationConfig().getAnnotationIntrospector()::findPropertyAliases)
        .filter(Objects::nonNull)
        .flatMap(List::stream)
        .map(PropertyName::getSimpleName)
        .toList();
  }

  private static JsonNode at(JsonNode root, List<String> path) {
    JsonNode value = root;
    for (String name : path) {
      value = value.path(name);
    }
    return value;
  }
}
