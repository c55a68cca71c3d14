package io.callboard.sdk.internal;

import java.lang.reflect.RecordComponent;
import java.util.ArrayList;
import java.util.List;

/**
 * Lists the null fields of an argument. If an action throws a NullPointerException, the list is
 * added to the error message as a hint.
 */
final class NullFields {
  private NullFields() {}

  /** Returns a suffix for the error message, or an empty string if no field is null. */
  static String in(Object argument) {
    List<String> missing = new ArrayList<>();
    if (argument != null) {
      // A null argument is normal for an action that takes none, so only fields are reported.
      collect(argument, "argument", missing);
    }
    return missing.isEmpty() ? "" : " (null or missing: " + String.join(", ", missing) + ")";
  }

  private static void collect(Object value, String path, List<String> missing) {
    if (value == null) {
      missing.add(path);
    } else if (value instanceof Record) {
      for (RecordComponent component : value.getClass().getRecordComponents()) {
        try {
          component.getAccessor().setAccessible(true);
          collect(component.getAccessor().invoke(value), path + "." + component.getName(), missing);
        } catch (ReflectiveOperationException | RuntimeException e) {
          // Skip this field and report the others. Either its module does not allow reflection, or
          // its accessor threw.
        }
      }
    }
  }
}
