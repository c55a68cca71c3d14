package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.deser.std.StdScalarDeserializer;
import com.fasterxml.jackson.databind.deser.std.UntypedObjectDeserializer;
import java.io.IOException;
import java.math.BigDecimal;

/**
 * Decodes values that are declared as {@code Object}. A decimal becomes a Double if that preserves its value, and a
 * BigDecimal otherwise.
 */
final class UntypedValueDeserializer extends UntypedObjectDeserializer {
  private static final long serialVersionUID = 1L;

  UntypedValueDeserializer() {
    super((JavaType) null, (JavaType) null);
  }

  @Override
  public Object deserialize(JsonParser parser, DeserializationContext context) throws IOException {
    return parser.hasToken(JsonToken.VALUE_NUMBER_FLOAT) ? fraction(parser) : super.deserialize(parser, context);
  }

  private static Number fraction(JsonParser parser) throws IOException {
    BigDecimal exact = parser.getDecimalValue();
    double near = exact.doubleValue();
    boolean same = Double.isFinite(near) && new BigDecimal(Double.toString(near)).compareTo(exact) == 0;
    return same ? (Number) near : exact;
  }

  /** Decodes values that are declared as {@code Number}. */
  static final class Numbers extends StdScalarDeserializer<Number> {
    private static final long serialVersionUID = 1L;

    Numbers() {
      super(Number.class);
    }

    @Override
    public Number deserialize(JsonParser parser, DeserializationContext context) throws IOException {
      return switch (parser.currentToken()) {
        case VALUE_NUMBER_FLOAT -> fraction(parser);
        case VALUE_NUMBER_INT -> parser.getNumberValue();
        default -> (Number) context.handleUnexpectedToken(Number.class, parser);
      };
    }
  }
}
