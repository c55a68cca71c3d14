package io.callboard.sdk.internal;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.nio.charset.StandardCharsets;
import java.time.temporal.Temporal;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Describes the immutable values that the lambda of a step captures, which a replay compares. */
public final class CapturedValues {
  private static final int DEPTH_MAX = 4;
  private static final int ITEMS_MAX = 32;
  private static final List<Class<?>> IMMUTABLE_LISTS = List.of(List.of().getClass(), List.of(1).getClass(), List.of(1).subList(0, 1).getClass());
  private static final Set<Class<?>> SCALARS = Set.of(String.class, Boolean.class, Character.class, Byte.class, Short.class, Integer.class,
      Long.class, Float.class, Double.class, BigDecimal.class, BigInteger.class, UUID.class);
  private static final ClassValue<List<Field>> FIELDS = new ClassValue<>() {
    @Override
    protected List<Field> computeValue(Class<?> type) {
      return Arrays.stream(type.getDeclaredFields()).filter(field -> !Modifier.isStatic(field.getModifiers()) && field.trySetAccessible())
          .sorted(Comparator.comparing(Field::getName)).toList();
    }
  };

  private CapturedValues() {}

  /** Returns the value for {@code StepOperation.captured}, which is empty without such values. */
  public static String describe(Object body) {
    // The fields of another class may belong to a service that all runs share.
    if (!body.getClass().isSynthetic()) {
      return "";
    }
    String values = fieldsOf(body, DEPTH_MAX);
    return values.isEmpty() ? "" : digest(shapeOf(body.getClass(), DEPTH_MAX)) + ":" + digest(values);
  }

  /** A deploy that adds a variable or a field must not count as a change of the values. */
  private static String shapeOf(Class<?> type, int depth) {
    return FIELDS.get(type).stream().map(Field::getType)
        .map(part -> part.isRecord() && depth > 0 ? shapeOf(part, depth - 1) : part.getName()).collect(Collectors.joining(",", "(", ")"));
  }

  private static String fieldsOf(Object owner, int depth) {
    return partsOf(owner).stream().map(part -> textOf(part, depth - 1)).collect(Collectors.joining());
  }

  static List<Object> partsOf(Object owner) {
    List<Object> parts = new ArrayList<>();
    for (Field field : FIELDS.get(owner.getClass())) {
      try {
        parts.add(field.get(owner));
      } catch (IllegalAccessException e) {
        throw new IllegalStateException(e);
      }
    }
    return parts;
  }

  /** Returns an empty text for a mutable value. */
  private static String textOf(Object value, int depth) {
    if (value instanceof Enum<?> constant) {
      return constant.name() + "\n";
    }
    if (value == null || depth < 0) {
      return "";
    }
    if (SCALARS.contains(value.getClass()) || value instanceof Temporal) {
      return value + "\n";
    }
    if (value instanceof Map.Entry<?, ?> entry) {
      return textOf(entry.getKey(), depth - 1);
    }
    // A helper passes arguments in an array. A mutable list may be shared by all runs.
    if (value instanceof Object[] items) {
      return textOfAll(Arrays.stream(items), depth);
    }
    if (value instanceof List<?> items && IMMUTABLE_LISTS.contains(value.getClass())) {
      return textOfAll(items.stream(), depth);
    }
    return value instanceof Record ? fieldsOf(value, depth) : "";
  }

  private static String textOfAll(Stream<?> items, int depth) {
    return items.limit(ITEMS_MAX).map(item -> textOf(item, depth - 1)).collect(Collectors.joining());
  }

  private static String digest(String text) {
    return UUID.nameUUIDFromBytes(text.getBytes(StandardCharsets.UTF_8)).toString();
  }
}
