package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.core.JsonFactory;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.cfg.CoercionAction;
import com.fasterxml.jackson.databind.cfg.CoercionInputShape;
import com.fasterxml.jackson.databind.cfg.JsonNodeFeature;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.type.LogicalType;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeFeature;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import java.time.LocalDate;
import java.nio.file.Path;
import java.util.LinkedHashSet;
import java.util.Set;

/** The default {@code ObjectMapper}, which maps common Java types to the format in {@code sdks/JSON.md}. */
public final class ExactJson {
  /** The mapper that all default codecs share. Thread-safe. */
  public static final ObjectMapper MAPPER = mapper();

  /**
   * A stricter mapper for arguments. It can be strict because a caller can correct a rejected argument. It is not used
   * for stored states, which must remain readable. This mapper rejects:
   *
   * <ul>
   *   <li>a timestamp where a date is expected
   *   <li>a number where a date or an enum is expected
   *   <li>an empty string in place of null
   * </ul>
   */
  static final ObjectMapper ARGUMENTS = arguments();

  private ExactJson() {}

  private static ObjectMapper arguments() {
    ObjectMapper strict = MAPPER.copy().enable(DeserializationFeature.FAIL_ON_NUMBERS_FOR_ENUMS);
    strict.configOverride(LocalDate.class).setFormat(JsonFormat.Value.forLeniency(false));
    refuseEmptyText(strict.coercionConfigDefaults());
    return strict;
  }

  private static ObjectMapper mapper() {
    SimpleModule exact =
        new SimpleModule("callboard")
            .addSerializer(Path.class, new RelativePaths())
            .addDeserializer(Object.class, new UntypedValueDeserializer())
            .addDeserializer(Number.class, new UntypedValueDeserializer.Numbers())
            .setSerializerModifier(new DeterministicMapSerializer.Modifier())
            .setDeserializerModifier(new LegacyEnumSetDeserializer.Modifier());
    // Preserve the order of sets, so that an unchanged set is encoded to the same bytes.
    exact.setAbstractTypes(new LinkedCollections().addMapping(Set.class, LinkedHashSet.class));
    if (ModuleLayer.boot().findModule("java.sql").isPresent()) {
      SqlDates.addTo(exact);
    }
    return JsonMapper.builder(JsonFactory.builder().addDecorator((factory, generator) -> new Finite(generator)).build())
        // Set the introspector before adding modules. Modules add their own introspectors, which
        // this call would replace.
        .annotationIntrospector(new SealedTypes())
        .addModule(new JavaTimeModule().disable(JavaTimeFeature.NORMALIZE_DESERIALIZED_ZONE_ID))
        .addModule(new Jdk8Module())
        .addModule(ProtoJson.module())
        // Register the Jackson modules on the application's class path automatically.
        .findAndAddModules()
        .addModule(exact)
        .addHandler(new WeekDurations())
        // Allow unknown fields, because another version of the code may have written the state. The
        // codec preserves them.
        .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
        .disable(SerializationFeature.FAIL_ON_EMPTY_BEANS)
        .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS)
        .disable(SerializationFeature.WRITE_DURATIONS_AS_TIMESTAMPS)
        .enable(SerializationFeature.WRITE_DATES_WITH_ZONE_ID)
        .disable(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
        // Keep all digits of decimals in JSON trees.
        .enable(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS)
        .disable(JsonNodeFeature.STRIP_TRAILING_BIGDECIMAL_ZEROES)
        .disable(DeserializationFeature.ACCEPT_FLOAT_AS_INT)
        .withCoercionConfig(LogicalType.Integer, ExactJson::refuseEmptyText)
        .withCoercionConfig(LogicalType.Float, ExactJson::refuseEmptyText)
        .build();
  }

  private static void refuseEmptyText(com.fasterxml.jackson.databind.cfg.MutableCoercionConfig config) {
    config.setCoercion(CoercionInputShape.EmptyString, CoercionAction.Fail);
  }

  /** Rejects NaN and infinity, which JSON cannot represent. */
  private static final class Finite extends com.fasterxml.jackson.core.util.JsonGeneratorDelegate {
    Finite(JsonGenerator generator) {
      super(generator, true);
    }

    @Override
    public void writeNumber(double number) throws java.io.IOException {
      check(number);
      super.writeNumber(number);
    }

    @Override
    public void writeNumber(float number) throws java.io.IOException {
      check(number);
      super.writeNumber(number);
    }

    @Override
    public void writeArray(double[] array, int offset, int length) throws java.io.IOException {
      for (int i = offset; i < offset + length; i++) {
        check(array[i]);
      }
      super.writeArray(array, offset, length);
    }

    private void check(double number) throws java.io.IOException {
      if (!Double.isFinite(number)) {
        throw new com.fasterxml.jackson.core.JsonGenerationException(
            number + " is not a valid JSON number; omit the field, or use a string", this);
      }
    }
  }
}
