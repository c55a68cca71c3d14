package io.callboard.sdk.internal.json;

import java.lang.reflect.Field;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.Comparator;
import java.util.IdentityHashMap;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.PriorityQueue;
import java.util.Set;
import java.util.SortedMap;
import java.util.SortedSet;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.PriorityBlockingQueue;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/**
 * Detects collections in a state or in a step's result that would lose their comparator, capacity or eviction policy in
 * JSON. A separate check is needed because {@code equals} ignores these properties.
 */
public final class ContainerProperties {
  /** The property that a sorted collection loses if it is declared as a plain one. */
  public static final String SORTING = "sorting, because it is not declared as sorted";

  private static final String REMEDY = "; rebuild the collection in the constructor of the class"
      + " that contains it, or use a plain collection";

  private final Set<Object> seen = Collections.newSetFromMap(new IdentityHashMap<>());

  /** Receives the path of a collection, and the name of its lost property. */
  private final BiConsumer<String, String> onLost;

  /** False for a state, which release 0.2.0 has accepted without its natural order. */
  private final boolean checksNaturalOrder;

  /** Receives the name of a field whose value an annotation has excluded. */
  private final Consumer<String> onExcluded;

  /** Receives a number that is declared as Object or Number, and its decoded copy of another class. */
  private final BiConsumer<Number, Number> onConverted;

  private ContainerProperties(
      boolean checksNaturalOrder, BiConsumer<String, String> onLost, Consumer<String> onExcluded, BiConsumer<Number, Number> onConverted) {
    this.onConverted = onConverted;
    this.onExcluded = onExcluded;
    this.checksNaturalOrder = checksNaturalOrder;
    this.onLost = onLost;
  }

  /**
   * Compares a value with the result of encoding and decoding it.
   *
   * @throws InvalidValueException if a collection in the value would behave differently after decoding
   */
  static void check(Object was, Object is) {
    new ContainerProperties(false, (path, lost) -> {
      throw new InvalidValueException(path, "the collection would be decoded without its " + lost + REMEDY, null);
    }, _ -> {}, (_, _) -> {}).compare(was, is, "");
  }

  /** Like {@link #check}, but passes on the name of each lost property, and of each excluded field that had a value. */
  public static void report(Object was, Object is, Consumer<String> onLost, Consumer<String> onExcluded, BiConsumer<Number, Number> onConverted) {
    new ContainerProperties(true, (path, lost) -> onLost.accept(lost), onExcluded, onConverted).compare(was, is, "");
  }

  /** Finds the collections in the decoded copy {@code is} that have lost a property of the original {@code was}. */
  private void compare(Object was, Object is, String path) {
    if (isScalar(was) || is == null || was == is) {
      return;
    }
    if (was instanceof Number number) {
      if (is instanceof Number other && number.getClass() != other.getClass()) {
        onConverted.accept(number, other);
      }
      return;
    }
    String lost = lost(was, is);
    if (lost != null) {
      onLost.accept(path, lost);
      return;
    }
    if (was instanceof Map<?, ?> map && is instanceof Map<?, ?> other) {
      map.forEach(
          (key, value) -> {
            if (!isScalar(value)) {
              compare(value, other.get(key), path + "." + key);
            }
          });
    } else if (was instanceof Object[] array && is instanceof Object[] other) {
      compareElements(Arrays.asList(array), Arrays.asList(other), path);
    } else if (was instanceof Collection<?> some && is instanceof Collection<?> other) {
      // Skip the elements of a set. The decoded set may have a different order, so its elements
      // cannot be paired with the originals.
      compareElements(was instanceof Set<?> ? List.of() : some, other, path);
    } else if (was instanceof Optional<?> some && is instanceof Optional<?> other) {
      compare(some.orElse(null), other.orElse(null), path);
    } else if (was.getClass() == is.getClass() && (was instanceof Record || seen.add(was))) {
      compareFields(was, is, path);
    }
  }

  private void compareElements(Collection<?> was, Collection<?> is, String path) {
    Iterator<?> others = is.iterator();
    int index = 0;
    for (Object one : was) {
      Object other = others.hasNext() ? others.next() : null;
      if (!isScalar(one)) {
        compare(one, other, path + "[" + index + "]");
      }
      index++;
    }
  }

  private void compareFields(Object was, Object is, String path) {
    for (Field field : RoundTripCheck.FIELDS.get(was.getClass())) {
      try {
        Object value = field.get(was);
        boolean isLost = field.getType().isPrimitive() ? !value.equals(field.get(is)) : value != null && field.get(is) == null;
        if (isLost && !RoundTripCheck.isNothing(value)) {
          onExcluded.accept(was.getClass().getSimpleName() + "." + field.getName());
        } else if (!isScalar(value)) {
          compare(value, field.get(is), path + "." + field.getName());
        }
      } catch (IllegalAccessException e) {
        throw new IllegalStateException(e);
      }
    }
  }

  /** Returns true for a value that JSON keeps, whatever its declared type. */
  private static boolean isScalar(Object value) {
    return value == null || value instanceof String || value instanceof Integer || value instanceof Double || value instanceof Boolean || value instanceof Enum<?>;
  }

  /** Returns the name of the lost property, or null if none is lost. */
  private String lost(Object was, Object is) {
    if (checksNaturalOrder && comparator(was) == null && isPriorityQueue(was) && !isPriorityQueue(is)) {
      return "order";
    }
    Comparator<?> order = comparator(was);
    if (order != null && order != Comparator.naturalOrder() && comparator(is) == null) {
      return "comparator";
    }
    if (checksNaturalOrder && isSorted(was) && !isSorted(is)) {
      return SORTING;
    }
    if (capacity(was) != capacity(is)) {
      return "capacity";
    }
    return was instanceof LinkedHashMap<?, ?> && was.getClass() != is.getClass() && evicts(was.getClass()) ? "removeEldestEntry" : null;
  }

  private static boolean isSorted(Object value) {
    return value instanceof SortedSet<?> || value instanceof SortedMap<?, ?>;
  }

  private static boolean isPriorityQueue(Object value) {
    return value instanceof PriorityQueue<?> || value instanceof PriorityBlockingQueue<?>;
  }

  private static Comparator<?> comparator(Object value) {
    if (value instanceof SortedMap<?, ?> map) {
      return map.comparator();
    }
    if (value instanceof SortedSet<?> set) {
      return set.comparator();
    }
    if (value instanceof PriorityBlockingQueue<?> queue) {
      return queue.comparator();
    }
    return value instanceof PriorityQueue<?> queue ? queue.comparator() : null;
  }

  private static long capacity(Object value) {
    long capacity = value instanceof BlockingQueue<?> queue ? (long) queue.remainingCapacity() + queue.size() : Integer.MAX_VALUE;
    return Math.min(capacity, Integer.MAX_VALUE);
  }

  private static boolean evicts(Class<?> type) {
    return type != LinkedHashMap.class
        && (Arrays.stream(type.getDeclaredMethods()).anyMatch(method -> method.getName().equals("removeEldestEntry"))
            || evicts(type.getSuperclass()));
  }
}
