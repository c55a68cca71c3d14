package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.annotation.JsonAlias;
import com.fasterxml.jackson.annotation.JsonFilter;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIdentityInfo;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonIncludeProperties;
import com.fasterxml.jackson.annotation.JsonRawValue;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.annotation.JsonUnwrapped;
import com.fasterxml.jackson.databind.BeanProperty;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.annotation.JsonDeserialize;
import com.fasterxml.jackson.databind.annotation.JsonSerialize;
import com.fasterxml.jackson.databind.deser.BeanDeserializer;
import com.fasterxml.jackson.databind.deser.DefaultDeserializationContext;
import com.fasterxml.jackson.databind.deser.SettableBeanProperty;
import com.fasterxml.jackson.databind.deser.ValueInstantiator;
import com.fasterxml.jackson.databind.deser.std.EnumDeserializer;
import com.fasterxml.jackson.databind.introspect.Annotated;
import com.fasterxml.jackson.databind.jsontype.TypeSerializer;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.fasterxml.jackson.databind.ser.BeanPropertyWriter;
import com.fasterxml.jackson.databind.ser.BeanSerializer;
import com.fasterxml.jackson.databind.ser.PropertyWriter;
import java.lang.annotation.Annotation;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;

/**
 * Derives a JSON Schema (2020-12) for a Java type. The schema is built from the serializers and
 * deserializers of the SDK's mapper, so it describes what a host really reads and writes. A part
 * with custom serialization gets the empty schema, which allows every value.
 */
public final class JsonSchemas {
  /** What a schema describes. */
  public enum Use {
    /** An argument that the host decodes. Any field may be missing. */
    ARGUMENT,
    /** A reply that the host encodes. */
    REPLY,
    /** A state that this or an earlier version of the code encoded. Any field may be missing. */
    STATE
  }

  private static final System.Logger LOG = System.getLogger("io.callboard.host");
  private static final ObjectMapper MAPPER = ExactJson.MAPPER;
  private static final String DEFS = "#/$defs/";
  /** Bounds the number of definitions, because a recursive generic type can expand to infinitely many types. */
  private static final int DEFINITIONS_MAX = 200;
  private static final List<Class<? extends Annotation>> CUSTOM_FORMS =
      List.of(
          JsonSerialize.class,
          JsonDeserialize.class,
          JsonFormat.class,
          JsonRawValue.class,
          JsonTypeInfo.class,
          JsonIdentityInfo.class,
          JsonFilter.class);

  private final Use use;
  private final SerializerProvider serializers = MAPPER.getSerializerProviderInstance();
  private final DeserializationContext deserializers =
      ((DefaultDeserializationContext) ExactJson.ARGUMENTS.getDeserializationContext())
          .createDummyInstance(ExactJson.ARGUMENTS.getDeserializationConfig());
  private final Map<JavaType, String> names = new HashMap<>();
  private final ObjectNode definitions = any();

  private JsonSchemas(Use use) {
    this.use = use;
  }

  /**
   * Returns the schema as a self-contained document, or an empty string if nothing is known about the type. Never
   * throws.
   */
  static String of(JavaType type, Use use) {
    try {
      ObjectNode document = new JsonSchemas(use).document(type);
      return document.isEmpty() ? "" : document.toString();
    } catch (JsonMappingException | RuntimeException | LinkageError | StackOverflowError e) {
      LOG.log(System.Logger.Level.DEBUG, "cannot derive a JSON schema for " + type, e);
      return "";
    }
  }

  private ObjectNode document(JavaType type) throws JsonMappingException {
    ObjectNode root = schema(type);
    // Inline the root type, because tools display it better than a $ref. A recursive type refers to
    // its own definition, so it must stay in $defs.
    String reference = root.path("$ref").asText();
    if (!reference.isEmpty() && !definitions.findValuesAsText("$ref").contains(reference)) {
      root = (ObjectNode) definitions.remove(reference.substring(DEFS.length()));
    }
    return definitions.isEmpty() ? root : root.set("$defs", definitions);
  }

  /** Returns the schema of a field or an element, which allows null unless the type is primitive. */
  private ObjectNode nullable(JavaType type) throws JsonMappingException {
    ObjectNode schema = schema(type.hasRawClass(Optional.class) ? type.containedTypeOrUnknown(0) : type);
    if (type.isPrimitive() || schema.isEmpty()) {
      return schema;
    }
    if (schema.path("type").isTextual() && !schema.has("enum")) {
      String name = schema.get("type").asText();
      schema.putArray("type").add(name).add("null");
      return schema;
    }
    ObjectNode either = any();
    either.putArray("anyOf").add(schema).add(typed("null"));
    return either;
  }

  private ObjectNode schema(JavaType type) throws JsonMappingException {
    if (type.hasRawClass(Optional.class)) {
      return nullable(type);
    }
    if (hasCustomForm(annotations(type))) {
      return any();
    }
    TypeSerializer polymorphic = serializers.findTypeSerializer(type);
    if (polymorphic != null) {
      return union(type, polymorphic);
    }
    Object handler = handler(type);
    if (!isStandard(handler)) {
      return any();
    }
    ObjectNode scalar = ScalarSchemas.of(type.getRawClass());
    if (scalar != null) {
      return scalar;
    }
    if (type.isEnumType()) {
      return enumeration(type, handler);
    }
    boolean ofJdk = type.getRawClass().getName().startsWith("java.");
    if (type.isArrayType() || ofJdk && type.isCollectionLikeType()) {
      return typed("array").set("items", nullable(type.getContentType()));
    }
    if (ofJdk && type.isMapLikeType()) {
      return typed("object").set("additionalProperties", nullable(type.getContentType()));
    }
    return ofJdk || !isObject(type, handler) ? any() : reference(type, handler);
  }

  private Object handler(JavaType type) throws JsonMappingException {
    return use == Use.ARGUMENT ? deserializers.findRootValueDeserializer(type) : serializers.findValueSerializer(type);
  }

  /**
   * Returns false for a serializer or deserializer from the application, such as one from a module on the class path.
   */
  private static boolean isStandard(Object handler) {
    String name = handler.getClass().getName();
    return name.startsWith("com.fasterxml.jackson.") && !name.contains("Delegating")
        || handler.getClass().getPackageName().equals(JsonSchemas.class.getPackageName());
  }

  private static boolean isObject(JavaType type, Object handler) {
    if (handler instanceof BeanDeserializer bean) {
      ValueInstantiator creator = bean.getValueInstantiator();
      return !(creator.canCreateUsingDelegate()
          || creator.canCreateUsingArrayDelegate()
          || creator.canCreateFromString()
          || creator.canCreateFromInt()
          || creator.canCreateFromLong()
          || creator.canCreateFromDouble()
          || creator.canCreateFromBoolean());
    }
    return handler instanceof BeanSerializer && !type.isAbstract();
  }

  private ObjectNode enumeration(JavaType type, Object handler) {
    boolean hasAliases = Stream.of(type.getRawClass().getFields()).anyMatch(it -> it.isAnnotationPresent(JsonAlias.class));
    if (use == Use.ARGUMENT && (hasAliases || !(handler instanceof EnumDeserializer))) {
      return any();
    }
    ObjectNode schema = typed("string");
    ArrayNode values = schema.putArray("enum");
    for (Object constant : type.getRawClass().getEnumConstants()) {
      JsonNode value = MAPPER.valueToTree(constant);
      if (!value.isTextual()) {
        return any();
      }
      values.add(value);
    }
    return schema;
  }

  /** Returns the schema of a sealed interface whose subtypes are all records, in the format of {@link SealedTypes}. */
  private ObjectNode union(JavaType type, TypeSerializer polymorphic) throws JsonMappingException {
    List<Class<?>> subtypes = leaves(type.getRawClass()).distinct().toList();
    if (!type.isInterface() || !subtypes.stream().allMatch(Class::isRecord)) {
      return any();
    }
    ObjectNode union = any();
    ArrayNode cases = union.putArray("anyOf");
    for (Class<?> subtype : subtypes) {
      ObjectNode one = schema(MAPPER.constructType(subtype));
      if (!one.has("$ref")) {
        return any();
      }
      String name = polymorphic.getTypeIdResolver().idFromValueAndType(null, subtype);
      one.putObject("properties").putObject(polymorphic.getPropertyName()).put("const", name);
      one.putArray("required").add(polymorphic.getPropertyName());
      cases.add(one);
    }
    return union;
  }

  private static Stream<Class<?>> leaves(Class<?> type) {
    return type.isSealed() && type.isInterface()
        ? Stream.of(type.getPermittedSubclasses()).flatMap(JsonSchemas::leaves)
        : Stream.of(type);
  }

  private ObjectNode reference(JavaType type, Object handler) throws JsonMappingException {
    String name = names.get(type);
    if (name == null) {
      if (names.size() >= DEFINITIONS_MAX) {
        return any();
      }
      String simple = type.getRawClass().getSimpleName().replaceAll("\\W", "_");
      name = simple;
      for (int number = 2; definitions.has(name); number++) {
        name = simple + number;
      }
      names.put(type, name);
      ObjectNode object = definitions.putObject(name).put("type", "object");
      if (handler instanceof BeanDeserializer bean) {
        addReadFields(object, bean);
      } else {
        addWrittenFields(object, type, (BeanSerializer) handler);
      }
    }
    return any().put("$ref", DEFS + name);
  }

  private void addReadFields(ObjectNode object, BeanDeserializer bean) throws JsonMappingException {
    ObjectNode fields = object.putObject("properties");
    for (Iterator<SettableBeanProperty> all = bean.properties(); all.hasNext(); ) {
      SettableBeanProperty field = all.next();
      if (field.getAnnotation(JsonUnwrapped.class) == null) {
        fields.set(field.getName(), field(field, field.getValueDeserializer()));
      }
    }
  }

  private void addWrittenFields(ObjectNode object, JavaType type, BeanSerializer bean) throws JsonMappingException {
    ObjectNode fields = object.putObject("properties");
    // Mark fields as required only for a final class, because a subclass may omit fields.
    boolean writesAll = use == Use.REPLY && type.isFinal() && !annotations(type).hasAnnotation(JsonInclude.class);
    List<String> required = new ArrayList<>();
    for (Iterator<PropertyWriter> all = bean.properties(); all.hasNext(); ) {
      PropertyWriter next = all.next();
      // Skip the special writers for unwrapped fields and any-getters. They do not write a JSON
      // field with the property's name.
      if (next.getClass() == BeanPropertyWriter.class) {
        BeanPropertyWriter field = (BeanPropertyWriter) next;
        fields.set(field.getName(), field(field, field.getSerializer()));
        if (writesAll && !field.willSuppressNulls() && field.getAnnotation(JsonInclude.class) == null) {
          required.add(field.getName());
        }
      }
    }
    if (!required.isEmpty()) {
      required.forEach(object.putArray("required")::add);
    }
  }

  private ObjectNode field(BeanProperty field, Object handler) throws JsonMappingException {
    boolean custom =
        field.getMember() == null
            || hasCustomForm(field.getMember())
            || field.getAnnotation(JsonIgnoreProperties.class) != null
            || field.getAnnotation(JsonIncludeProperties.class) != null
            || handler != null && !isStandard(handler);
    return custom ? any() : nullable(field.getType());
  }

  private static Annotated annotations(JavaType type) {
    return MAPPER.getSerializationConfig().introspectClassAnnotations(type).getClassInfo();
  }

  private static boolean hasCustomForm(Annotated annotated) {
    return CUSTOM_FORMS.stream().anyMatch(annotated::hasAnnotation);
  }

  private static ObjectNode typed(String type) {
    return any().put("type", type);
  }

  private static ObjectNode any() {
    return MAPPER.createObjectNode();
  }
}
