package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.deser.std.DateDeserializers;
import com.fasterxml.jackson.databind.module.SimpleModule;
import java.io.IOException;
import java.sql.Date;
import java.time.LocalDate;
import java.time.format.DateTimeParseException;

/**
 * Decodes a {@code java.sql.Date} from a date string as midnight in the host's time zone, because midnight UTC may fall
 * on another local day. This is a separate class so that programs without the java.sql module never load it.
 */
final class SqlDates extends DateDeserializers.SqlDateDeserializer {
  private static final long serialVersionUID = 1L;

  private SqlDates() {}

  static void addTo(SimpleModule module) {
    module.addDeserializer(Date.class, new SqlDates());
  }

  @Override
  public Date deserialize(JsonParser parser, DeserializationContext context) throws IOException {
    if (parser.hasToken(JsonToken.VALUE_STRING)) {
      try {
        return Date.valueOf(LocalDate.parse(parser.getText()));
      } catch (DateTimeParseException e) {
        // Let Jackson parse other formats, such as a timestamp.
      }
    }
    return super.deserialize(parser, context);
  }
}
