package io.callboard.sdk.internal.json;

import java.lang.reflect.RecordComponent;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.util.Set;
import java.util.UUID;

/** Recognizes types whose values cannot be modified in place. */
final class Immutable {
  private static final Set<Class<?>> VALUES =
      Set.of(
          String.class, Boolean.class, Character.class, Byte.class, Short.class, Integer.class, Long.class,
          Float.class, Double.class, BigDecimal.class, BigInteger.class, UUID.class);

  private Immutable() {}

  /** Returns true if values of the type may be mutable, and false if they are deeply immutable. */
  static boolean mayBeMutable(Class<?> type) {
    if (isValue(type)) {
      return false;
    }
    if (!type.isRecord()) {
      return true;
    }
    for (RecordComponent component : type.getRecordComponents()) {
      if (!isValue(component.getType())) {
        return true;
      }
    }
    return false;
  }

  private static boolean isValue(Class<?> type) {
    return type.isPrimitive() || type.isEnum() || VALUES.contains(type) || type.getName().startsWith("java.time.");
  }
}
