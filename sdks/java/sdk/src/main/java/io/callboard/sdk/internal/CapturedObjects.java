package io.callboard.sdk.internal;

import java.lang.reflect.Array;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.ConcurrentModificationException;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Notices a step that changes a collection, a holder or a bean that its lambda has captured from the function. */
final class CapturedObjects {
  /** How many objects are searched. A change beyond them is not noticed. */
  private static final int OBJECTS_MAX = 256;
  private static final int ITEMS_MAX = 32;

  /** The function may change other parts of a bean or a collection while the step runs, so a nested change needs further evidence. */
  private record Watched(Object object, Object state, boolean isNested) {}

  /** The class of the application's lambda, which the SDK may have wrapped. Null if the body is another object. */
  private final Class<?> lambda;
  private final Set<Object> direct;
  /** Each object that was found, with the one that refers to it. */
  private final Map<Object, Object> holders;
  private final List<Watched> watched = new ArrayList<>();

  /** Records the objects that the lambda and the lambdas inside it capture. */
  CapturedObjects(Object body) {
    List<Object> captured = new ArrayList<>();
    direct = reachable(body, Class::isSynthetic, captured::add).keySet();
    lambda = captured.stream().map(Object::getClass).filter(type -> type.isSynthetic() && !isWrapper(type)).findFirst().orElse(null);
    holders = reachable(body, type -> type.isSynthetic() || isBean(type) || isContainer(type), object -> {
      Object state = stateOf(object);
      if (state != null) {
        watched.add(new Watched(object, state, !direct.contains(object) || isBean(object.getClass())));
      }
    });
  }

  /**
   * Returns true if an object has changed that the function itself does not capture, as it does a test's counter.
   *
   * @param wasQuiet true if no branch has run since the objects were recorded
   */
  boolean hasChanged(Object function, boolean wasQuiet) {
    return hasOwn(function, changed(it -> wasQuiet || !it.isNested()));
  }

  /** Returns the captured objects that have changed. It leaves out the lambda's {@code this}, whose other fields may have changed. */
  List<Object> stale() {
    return changed(it -> direct.contains(it.object()) && (lambda == null || !lambda.getName().startsWith(it.object().getClass().getName() + "$$")));
  }

  /** Returns true if one of the objects was captured, and belongs to this execution of the function. */
  boolean hasOwn(Object function, List<Object> objects) {
    if (objects.isEmpty()) {
      return false;
    }
    Set<Object> shared = reachable(function, CapturedObjects::mayHoldServices, object -> {}).keySet();
    return objects.stream().filter(holders::containsKey)
        .anyMatch(object -> Stream.iterate(object, Objects::nonNull, holders::get).noneMatch(shared::contains));
  }

  private List<Object> changed(Predicate<Watched> counts) {
    return watched.stream().filter(it -> counts.test(it) && !it.state().equals(stateOf(it.object()))).map(Watched::object).toList();
  }

  /** Visits the objects, the nearest first. Returns the holder of each. */
  private static Map<Object, Object> reachable(Object root, Predicate<Class<?>> isEntered, Consumer<Object> visit) {
    List<Object> found = new ArrayList<>(List.of(root));
    Map<Object, Object> holders = new IdentityHashMap<>();
    holders.put(root, null);
    for (int i = 0; i < found.size() && found.size() < OBJECTS_MAX; i++) {
      Object holder = found.get(i);
      for (Object part : isEntered.test(holder.getClass()) ? partsOf(holder) : List.of()) {
        if (part != null && !holders.containsKey(part)) {
          holders.put(part, holder);
          found.add(part);
        }
      }
    }
    found.forEach(visit);
    return holders;
  }

  private static List<?> partsOf(Object holder) {
    if (!isContainer(holder.getClass())) {
      return CapturedValues.partsOf(holder);
    }
    try {
      return (holder instanceof Map<?, ?> map ? map.values() : (Collection<?>) holder).stream().limit(ITEMS_MAX).toList();
    } catch (ConcurrentModificationException changedByStep) {
      return List.of();
    }
  }

  private static boolean isContainer(Class<?> type) {
    return type.getClassLoader() == null && (Collection.class.isAssignableFrom(type) || Map.class.isAssignableFrom(type));
  }

  private static boolean mayHoldServices(Class<?> type) {
    return type.isSynthetic() || type.getClassLoader() != null && !isOfSdk(type);
  }

  /** Returns true for the application's own classes. Those of libraries keep connections and caches in their fields. */
  private boolean isBean(Class<?> type) {
    return lambda != null && !type.isSynthetic() && !type.isArray() && !type.isEnum() && hasSameOrigin(type, lambda);
  }

  private static boolean isWrapper(Class<?> type) {
    return hasSameOrigin(type, CapturedObjects.class);
  }

  /** One jar can hold an application together with its libraries, so the packages count too. */
  private static boolean hasSameOrigin(Class<?> one, Class<?> other) {
    return one.getProtectionDomain() == other.getProtectionDomain() && ownerOf(one).equals(ownerOf(other));
  }

  private static List<String> ownerOf(Class<?> type) {
    return Arrays.stream(type.getPackageName().split("\\.")).limit(2).toList();
  }

  private static boolean isOfSdk(Class<?> type) {
    return type.getPackageName().equals(CapturedObjects.class.getPackageName());
  }

  /** Returns null for an object that is not watched. */
  private Object stateOf(Object value) {
    try {
      return isBean(value.getClass()) ? CapturedValues.partsOf(value).stream().map(CapturedObjects::identityOf).toList() : readState(value);
    } catch (ConcurrentModificationException viewOfChangedList) {
      return null;
    }
  }

  /** Reflection boxes a primitive again for each read. */
  private static Object identityOf(Object field) {
    boolean isScalar = field instanceof Number || field instanceof Boolean || field instanceof Character || field instanceof String;
    return isScalar ? field.toString() : System.identityHashCode(field);
  }

  private static List<Object> firstItems(Stream<?> items) {
    return items.limit(ITEMS_MAX).map(CapturedObjects::identityOf).toList();
  }

  private static Object readState(Object value) {
    if (value instanceof Collection<?> items && value.getClass().getClassLoader() == null) {
      // A view such as an entry set can return new objects for each read.
      return items instanceof List ? List.of(items.size(), firstItems(items.stream())) : items.size();
    }
    if (value instanceof Map<?, ?> entries && value.getClass().getClassLoader() == null) {
      return List.of(entries.size(), firstItems(entries.values().stream()));
    }
    if (value instanceof StringBuilder text) {
      return text.length();
    }
    if (value instanceof AtomicReference<?> holder) {
      return System.identityHashCode(holder.get());
    }
    if (value.getClass().isArray()) {
      return firstItems(IntStream.range(0, Array.getLength(value)).mapToObj(index -> Array.get(value, index)));
    }
    return value instanceof AtomicInteger || value instanceof AtomicLong || value instanceof AtomicBoolean ? value.toString() : null;
  }
}
