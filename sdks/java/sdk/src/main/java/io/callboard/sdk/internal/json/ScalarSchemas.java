package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.time.Period;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.Date;
import java.util.HashMap;
import java.util.Map;
import java.util.UUID;

/** The JSON schemas of the JDK's types that {@link ExactJson} writes as a string, a number or a boolean. */
final class ScalarSchemas {
  private static final Map<Class<?>, ObjectNode> SCHEMAS = new HashMap<>();

  static {
    add("boolean", boolean.class, Boolean.class);
    add("integer", byte.class, short.class, int.class, long.class);
    add("integer", Byte.class, Short.class, Integer.class, Long.class, BigInteger.class);
    add("number", float.class, double.class, Float.class, Double.class, BigDecimal.class, Number.class);
    add("string", String.class, char.class, Character.class, char[].class, ZoneId.class);
    // ZonedDateTime gets no format, because no JSON Schema format allows a zone name.
    add("string", ZonedDateTime.class);
    add("string", Instant.class, OffsetDateTime.class, Date.class).put("format", "date-time");
    add("string", OffsetTime.class).put("format", "time");
    // Local times cannot use the formats date-time and time, which require a UTC offset.
    add("string", LocalDateTime.class).put("format", "date-time-local");
    add("string", LocalTime.class).put("format", "time-local");
    add("string", Duration.class, Period.class).put("format", "duration");
    add("string", URI.class).put("format", "uri-reference");
    add("string", LocalDate.class).put("format", "date");
    add("string", UUID.class).put("format", "uuid");
    add("string", byte[].class).put("contentEncoding", "base64");
  }

  private ScalarSchemas() {}

  /** Returns a copy of the type's schema, or null if the type is not such a scalar. */
  static ObjectNode of(Class<?> type) {
    ObjectNode schema = SCHEMAS.get(type);
    return schema == null ? null : schema.deepCopy();
  }

  private static ObjectNode add(String jsonType, Class<?>... types) {
    ObjectNode schema = JsonNodeFactory.instance.objectNode().put("type", jsonType);
    for (Class<?> type : types) {
      SCHEMAS.put(type, schema);
    }
    return schema;
  }
}
