package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.annotation.JsonCreator;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonValue;
import com.fasterxml.jackson.core.type.TypeReference;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.annotation.JsonSerialize;
import com.fasterxml.jackson.databind.ser.std.ToStringSerializer;
import io.callboard.sdk.internal.json.JsonCodec;
import io.callboard.sdk.internal.json.JsonSchemas.Use;
import java.io.IOException;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetTime;
import java.time.Period;
import java.time.ZonedDateTime;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import org.junit.jupiter.api.Test;

/** The JSON schemas that a host registers. */
class JsonSchemaTest {
  private static final ObjectMapper JSON = new ObjectMapper();

  enum Size {
    @JsonProperty("small")
    SMALL,
    LARGE
  }

  record Line(@JsonProperty("n") long count, Optional<Instant> at, Size size, Map<String, double[]> weights) {}

  record Tree(List<Tree> children) {}

  sealed interface Shape {}

  record Circle(double radius) implements Shape {}

  record Dot() implements Shape {}

  record Sku(@JsonValue String code) {
    @JsonCreator(mode = JsonCreator.Mode.DELEGATING)
    Sku {}
  }

  record Custom(
      Sku sku,
      @JsonFormat(shape = JsonFormat.Shape.STRING) long id,
      @JsonSerialize(using = ToStringSerializer.class) int rank,
      JsonNode tree,
      Object anything) {}

  record Sparse(int always, @JsonInclude(JsonInclude.Include.NON_DEFAULT) int sometimes) {}

  static final class Bean {
    public int plain;
    @JsonIgnore public int ignored;

    @JsonProperty(access = JsonProperty.Access.WRITE_ONLY)
    public String password;
  }

  static final class Conflicting {
    @JsonProperty("same")
    public int one() {
      return 1;
    }

    @JsonProperty("same")
    public int other() {
      return 2;
    }
  }

  private static String text(Codec<?> codec, Use use) {
    return ((JsonCodec<?>) codec).schema(use);
  }

  private static JsonNode schema(Class<?> type, Use use) throws IOException {
    return JSON.readTree(text(Codecs.json(type), use));
  }

  private static JsonNode json(String text) throws IOException {
    return JSON.readTree(text.replace('\'', '"'));
  }

  @Test
  void aRecordHasItsJacksonNamesAndReferenceTypesMayBeNull() throws IOException {
    JsonNode expected =
        json(
            """
            {'type': 'object', 'properties': {
              'n': {'type': 'integer'},
              'at': {'type': ['string', 'null'], 'format': 'date-time'},
              'size': {'anyOf': [{'type': 'string', 'enum': ['small', 'LARGE']}, {'type': 'null'}]},
              'weights': {'type': ['object', 'null'],
                'additionalProperties': {'type': ['array', 'null'], 'items': {'type': 'number'}}}}}
            """);
    assertEquals(expected, schema(Line.class, Use.ARGUMENT));
    assertEquals(expected, schema(Line.class, Use.STATE));
    assertEquals(expected.get("properties"), schema(Line.class, Use.REPLY).get("properties"));
  }

  @Test
  void aStringOfAStandardFormHasItsFormat() throws IOException {
    Map<Class<?>, String> formats =
        Map.of(
            Date.class, "date-time",
            LocalDate.class, "date",
            OffsetTime.class, "time",
            LocalDateTime.class, "date-time-local",
            LocalTime.class, "time-local",
            Duration.class, "duration",
            Period.class, "duration",
            UUID.class, "uuid",
            URI.class, "uri-reference",
            ZonedDateTime.class, "");
    for (Use use : Use.values()) {
      for (var expected : formats.entrySet()) {
        JsonNode schema = schema(expected.getKey(), use);
        assertEquals("string", schema.path("type").asText(), expected + " " + use);
        assertEquals(expected.getValue(), schema.path("format").asText(), expected + " " + use);
      }
    }
  }

  @Test
  void aReplyRequiresOnlyFieldsThatAreAlwaysWritten() throws IOException {
    assertEquals(json("['always']"), schema(Sparse.class, Use.REPLY).get("required"));
  }

  @Test
  void argumentsAndRepliesHaveTheirOwnFields() throws IOException {
    assertEquals(json("{'plain': {'type': 'integer'}}"), schema(Bean.class, Use.REPLY).get("properties"));
    assertEquals(
        json("{'plain': {'type': 'integer'}, 'password': {'type': ['string', 'null']}}"),
        schema(Bean.class, Use.ARGUMENT).get("properties"));
  }

  @Test
  void aRecursiveTypeRefersToItsDefinition() throws IOException {
    JsonNode tree = schema(Tree.class, Use.ARGUMENT);
    assertEquals("#/$defs/Tree", tree.get("$ref").asText());
    assertEquals("#/$defs/Tree", tree.at("/$defs/Tree/properties/children/items/anyOf/0/$ref").asText());
  }

  @Test
  void aSealedTypeIsAUnionWithTheNamesThatAreWritten() throws IOException {
    JsonNode written = JSON.readTree(Codecs.json(Shape.class).encode(new Circle(1)).getData().toByteArray());
    for (Use use : Use.values()) {
      JsonNode shape = schema(Shape.class, use);
      assertEquals(2, shape.get("anyOf").size());
      assertEquals(written.get("@type"), shape.at("/anyOf/0/properties/@type/const"));
      assertEquals("number", shape.at("/$defs/Circle/properties/radius/type").asText());
    }
  }

  @Test
  void customFormsAllowAnyValue() throws IOException {
    for (Use use : Use.values()) {
      JsonNode expected = json("{'sku': {}, 'id': {}, 'rank': {}, 'tree': {}, 'anything': {}}");
      assertEquals(expected, schema(Custom.class, use).get("properties"), use.name());
    }
  }

  @Test
  void genericTypesAreResolved() throws IOException {
    JsonNode list = JSON.readTree(text(Codecs.json(new TypeReference<List<Circle>>() {}), Use.REPLY));
    assertEquals("#/$defs/Circle", list.at("/items/anyOf/0/$ref").asText());
  }

  @Test
  void anUnknownTypeHasNoSchema() {
    assertEquals("", text(Codecs.json(Void.class), Use.ARGUMENT));
    assertEquals("", text(Codecs.json(JSON, Circle.class), Use.ARGUMENT));
    assertEquals("", text(Codecs.json(Conflicting.class), Use.REPLY));
  }
}
