package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.core.JacksonException;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectReader;
import com.fasterxml.jackson.databind.ObjectWriter;
import com.fasterxml.jackson.databind.deser.DeserializationProblemHandler;
import com.fasterxml.jackson.databind.exc.InvalidDefinitionException;
import com.fasterxml.jackson.databind.exc.MismatchedInputException;
import com.google.protobuf.ByteString;
import io.callboard.sdk.Codec;
import io.callboard.type.v1.Payload;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * The JSON codec for one type. It refuses to encode a value that would not decode to an equal value.
 *
 * @param <T> the type
 */
public final class JsonCodec<T> implements Codec<T> {
  private static final String JSON = "application/json";

  private final ObjectMapper mapper;
  private final JavaType type;
  private final ObjectReader reader;
  private final ObjectReader arguments;
  private final ObjectWriter writer;
  private final boolean nothing;
  private final boolean mutable;
  /** Null unless this is the codec of a state whose missing fields are filled. */
  private final MissingFields missingFields;

  /**
   * Creates the codec.
   *
   * @param mapper the mapper that defines the JSON format
   * @param type the type of the values
   */
  public JsonCodec(ObjectMapper mapper, JavaType type) {
    this(mapper, type, null);
  }

  private JsonCodec(ObjectMapper mapper, JavaType type, MissingFields missingFields) {
    this.missingFields = missingFields;
    this.mapper = mapper;
    this.type = type;
    ObjectMapper reads = mapper == ExactJson.MAPPER ? mapper : UnknownFieldIntrospector.of(mapper);
    this.reader = reads.readerFor(type).without(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES);
    this.arguments = mapper == ExactJson.MAPPER ? ExactJson.ARGUMENTS.readerFor(type) : reader;
    this.writer = needsDeclaredType(mapper, type) ? mapper.writerFor(type) : mapper.writer();
    this.nothing = type.hasRawClass(Void.class);
    this.mutable = !nothing && Immutable.mayBeMutable(type.getRawClass());
  }

  /**
   * Returns whether Jackson needs the declared type, and not just the runtime class, to write a value. An example is a
   * list of polymorphic elements.
   */
  private static boolean needsDeclaredType(ObjectMapper mapper, JavaType type) {
    if (type.isContainerType() || type.isReferenceType() || type.hasGenericTypes()) {
      return true;
    }
    try {
      return mapper.getSerializerProviderInstance().findTypeSerializer(type) != null;
    } catch (IOException e) {
      throw new IllegalArgumentException(type + " cannot be written as JSON: " + e.getMessage(), e);
    }
  }

  /**
   * Returns a codec for a state, whose {@link #fill} takes values from the initial state.
   *
   * @param initial creates the initial state
   * @return the codec
   */
  public JsonCodec<T> fillingFrom(Supplier<T> initial) {
    return new JsonCodec<>(mapper, type, new MissingFields(mapper, type, () -> write(initial.get())));
  }

  /**
   * Adds the fields that a stored state lacks, if the codec comes from {@link #fillingFrom}.
   *
   * @param stored a state without a version parameter
   * @return the same object if no field was added
   * @throws IOException if the state is not valid JSON
   */
  public Payload fill(Payload stored) throws IOException {
    return missingFields == null || !stored.getContentType().equals(JSON) ? stored : missingFields.fill(stored);
  }

  /**
   * Returns whether the type is {@code Void}, whose only value is "no value".
   *
   * @return true for {@code Void.class}
   */
  public boolean isNothing() {
    return nothing;
  }

  /**
   * Returns the JSON Schema of the type. A codec with a custom mapper has no schema, because that
   * mapper could use any format.
   *
   * @param use what the schema describes
   * @return the schema, or an empty string if there is none
   */
  public String schema(JsonSchemas.Use use) {
    return nothing || mapper != ExactJson.MAPPER ? "" : JsonSchemas.of(type, use);
  }

  @Override
  public Payload encode(T value) {
    if (value == null && nothing) {
      return Payload.getDefaultInstance();
    }
    Payload written = write(value);
    try {
      RoundTripCheck.check(value, read(written, reader), mapper, true);
    } catch (InvalidValueException refusal) {
      if (!isWriteOnlyType(refusal.getCause())) {
        throw refusal;
      }
    }
    return written;
  }

  /**
   * Encodes a value again, so that its sets have the same order in every JVM. A custom mapper keeps its own order.
   *
   * @param value the value
   * @param encoded the result of {@link #encode}, whose check needs the original order
   * @return the bytes
   */
  public Payload withRepeatableSets(T value, Payload encoded) {
    if (mapper != ExactJson.MAPPER || !encoded.getData().toStringUtf8().contains("[")) {
      return encoded;
    }
    ObjectMapper sorting = RepeatableSetSerializer.MAPPER;
    return write(value, needsDeclaredType(mapper, type) ? sorting.writerFor(type) : sorting.writer());
  }

  /**
   * Returns whether decoding failed only because the type is not meant to be decoded. An example is
   * a reply class that has no constructor that Jackson can use.
   */
  private static boolean isWriteOnlyType(Throwable cause) {
    // A map key without a deserializer does not count as write-only. Jackson wrote the key with
    // toString(), which may return the same text for different keys.
    return cause instanceof InvalidDefinitionException definition
        && !definition.getOriginalMessage().startsWith("Cannot find a (Map) Key deserializer");
  }

  /**
   * Encodes a value without the round-trip check.
   *
   * @param value the value
   * @return the bytes
   */
  public Payload write(T value) {
    return write(value, writer);
  }

  private Payload write(T value, ObjectWriter with) {
    try {
      ByteString data = ByteString.copyFrom(with.writeValueAsBytes(value));
      return Payload.newBuilder().setContentType(JSON).setData(data).build();
    } catch (JacksonException e) {
      throw InvalidValueException.of(e);
    }
  }

  /**
   * Decodes a value that was just encoded, and checks that it is equal to the original.
   *
   * @param value the original value
   * @param written the encoded value
   * @return an equal value
   * @throws InvalidValueException if the decoded value differs from the original
   */
  public T readBack(T value, Payload written) {
    T back = read(written, reader);
    RoundTripCheck.check(value, back, mapper, false);
    ContainerProperties.check(value, back);
    return back;
  }

  @Override
  public T decode(Payload payload) {
    return decode(payload, reader);
  }

  /**
   * Decodes the argument of an action. This is stricter than decoding a state, because the caller can correct the
   * argument.
   *
   * @param payload the bytes
   * @return the value
   */
  public T decodeArgument(Payload payload) {
    return decode(payload, arguments);
  }

  /**
   * Names the type for a message.
   *
   * @return the name, or nothing for {@link Void}
   */
  public Optional<String> className() {
    return nothing ? Optional.empty() : Optional.of(type.getRawClass().getSimpleName());
  }

  /**
   * Decodes a checkpoint. Only a value with unknown fields is inspected further.
   *
   * @param payload the bytes
   * @param onRenamed receives the old name of a field that a deploy has probably renamed
   * @return the value
   */
  public T decodeCheckpoint(Payload payload, Consumer<String> onRenamed) {
    return decode(payload, reader, false, onRenamed, onRenamed);
  }

  /**
   * Decodes the result of a call or a child.
   *
   * @param payload the bytes
   * @param onRenamed receives the old name of a field that a deploy has probably renamed
   * @param onUnread receives the name of any other field that the type does not read
   * @return the value
   */
  public T decodeResult(Payload payload, Consumer<String> onRenamed, Consumer<String> onUnread) {
    return decode(payload, reader, true, onRenamed, onUnread);
  }

  /**
   * Decodes a signal or the result of a step. A removed field counts too, because a rollback removes the new fields.
   *
   * @param payload the bytes
   * @param onUnread receives the name of a field that a deploy has renamed or removed
   * @return the value
   */
  public T decodeSignalOrStepResult(Payload payload, Consumer<String> onUnread) {
    return decode(payload, reader, true, onUnread, onUnread);
  }

  /**
   * Decodes the input of a workflow as strictly as an argument, and inspects it like a signal.
   *
   * @param payload the bytes
   * @param onUnread receives the name of a field that the type does not read
   * @return the value
   */
  public T decodeArgument(Payload payload, Consumer<String> onUnread) {
    return decode(payload, arguments, true, onUnread, onUnread);
  }

  private T decode(Payload payload, ObjectReader with, boolean countsRemoved, Consumer<String> onRenamed, Consumer<String> onMaybeRenamed) {
    UnknownFieldCollector unknown = new UnknownFieldCollector();
    T value = decode(payload, with.withHandler(unknown));
    Map<String, Boolean> renamed;
    try {
      renamed = unknown.names.isEmpty()
          ? Map.of()
          : RenamedFields.find(tree(payload), tree(withRepeatableSets(value, write(value))), unknown.names, countsRemoved);
    } catch (IOException | RuntimeException | StackOverflowError notEncodable) {
      // A getter may fail without the missing field, but a warning must not block the run.
      return value;
    }
    renamed.forEach((field, isLikely) -> (isLikely ? onRenamed : onMaybeRenamed).accept(field));
    return value;
  }

  static JsonNode tree(Payload payload) throws IOException {
    return ExactJson.MAPPER.readTree(payload.getData().newInput());
  }

  private T decode(Payload payload, ObjectReader with) {
    if (payload.getContentType().isEmpty() || nothing) {
      return null;
    }
    if (!MediaType.bare(payload.getContentType()).equals(JSON)) {
      throw new IllegalArgumentException("JSON is needed, but the content type is " + payload.getContentType());
    }
    try {
      return read(payload, with);
    } catch (InvalidValueException refusal) {
      throw new IllegalArgumentException(
          "the bytes are not valid JSON for " + type.getRawClass().getSimpleName() + ", " + refusal.getMessage(), refusal.getCause());
    }
  }

  private T read(Payload payload, ObjectReader with) {
    try {
      return with.readValue(payload.getData().newInput());
    } catch (MismatchedInputException e) {
      return readWhole(payload, with, e);
    } catch (JacksonException e) {
      throw InvalidValueException.of(e);
    } catch (IOException e) {
      // Thrown by a setter or a deserializer, or for a character encoding that Jackson does not support.
      throw new UncheckedIOException(e);
    }
  }

  /**
   * Retries decoding with numbers such as 2.0 converted to 2, because some languages write integers that way. A number
   * such as 2.7 is still rejected.
   */
  private T readWhole(Payload payload, ObjectReader with, MismatchedInputException refusal) {
    try {
      JsonNode tree = ExactJson.MAPPER.readTree(payload.getData().newInput());
      JsonNode whole = WholeNumbers.in(tree);
      if (whole != null) {
        return with.readValue(whole);
      }
    } catch (IOException e) {
      // Report the original error, which has the path.
    }
    throw InvalidValueException.of(refusal);
  }

  /**
   * Returns the fields that this version of the code does not know.
   *
   * @param stored a decodable value
   * @return the field names, from any depth
   */
  public Set<String> unknown(Payload stored) {
    UnknownFieldCollector unknown = new UnknownFieldCollector();
    read(stored, reader.withHandler(unknown));
    return unknown.names.keySet();
  }

  /**
   * Merges the unknown fields of the stored state into a turn's new state.
   *
   * @param stored the state before the turn
   * @param known the stored state after decoding and encoding it again, which drops unknown fields
   * @param next the state after the turn
   * @return the merged state; {@code next} if there are no unknown fields
   */
  public Payload mergeUnknownFields(Payload stored, Payload known, Payload next) {
    Set<String> unknown = unknown(stored);
    if (unknown.isEmpty()) {
      return next;
    }
    try {
      JsonNode tree = ExactJson.MAPPER.readTree(next.getData().newInput());
      new UnknownFieldMerger(unknown)
          .merge(
              ExactJson.MAPPER.readTree(stored.getData().newInput()),
              ExactJson.MAPPER.readTree(known.getData().newInput()),
              tree);
      return next.toBuilder().setData(ByteString.copyFrom(ExactJson.MAPPER.writeValueAsBytes(tree))).build();
    } catch (IOException e) {
      throw new IllegalStateException("failed to parse JSON that was just decoded", e);
    }
  }

  /** Collects the names of unknown fields during decoding. */
  private static final class UnknownFieldCollector extends DeserializationProblemHandler {
    /** Each name has the properties of the class that has skipped it. */
    private final Map<String, Collection<Object>> names = new TreeMap<>();

    @Override
    public boolean handleUnknownProperty(
        DeserializationContext context, JsonParser parser, JsonDeserializer<?> by, Object bean, String name)
        throws IOException {
      names.computeIfAbsent(name, key -> by == null || by.getKnownPropertyNames() == null ? List.of() : by.getKnownPropertyNames());
      parser.skipChildren();
      return true;
    }
  }

  @Override
  public String typeName() {
    return "";
  }

  @Override
  public boolean mutable() {
    return mutable;
  }
}
