package io.callboard.sdk.internal;

import java.lang.reflect.Array;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.ConcurrentModificationException;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Predicate;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Notices a step that changes a collection, a holder or a bean that its lambda has captured from the function. */
final class CapturedObjects {
  /** How many objects are searched. A change beyond them is not noticed. */
  private static final int OBJECTS_MAX = 256;
  private static final int ITEMS_MAX = 32;

  /** The function may change a bean's other fields while the step runs, so a change inside one needs further evidence. */
  private record Watched(Object object, Object state, boolean isInBean) {}

  /** The class of the application's lambda, which the SDK may have wrapped. Null if the body is another object. */
  private final Class<?> lambda;
  private final List<Watched> watched = new ArrayList<>();

  /** Records the objects that the lambda and the lambdas inside it capture. */
  CapturedObjects(Object body) {
    List<Object> captured = reachable(body, Class::isSynthetic);
    Set<Object> direct = identitySet(captured);
    lambda = captured.stream().map(Object::getClass).filter(type -> type.isSynthetic() && !isWrapper(type)).findFirst().orElse(null);
    for (Object object : reachable(body, type -> type.isSynthetic() || isBean(type))) {
      Object state = stateOf(object);
      if (state != null) {
        watched.add(new Watched(object, state, !direct.contains(object) || isBean(object.getClass())));
      }
    }
  }

  /**
   * Returns true if an object has changed that the function itself does not capture, as it does a test's counter.
   *
   * @param wasQuiet true if no branch has run since the objects were recorded
   */
  boolean hasChanged(Object function, boolean wasQuiet) {
    List<Object> changed = watched.stream()
        .filter(it -> (wasQuiet || !it.isInBean()) && !it.state().equals(stateOf(it.object()))).map(Watched::object).toList();
    return !changed.isEmpty() && !identitySet(reachable(function, CapturedObjects::mayHoldServices)).containsAll(changed);
  }

  private static Set<Object> identitySet(List<Object> objects) {
    Set<Object> set = Collections.newSetFromMap(new IdentityHashMap<>());
    set.addAll(objects);
    return set;
  }

  private static List<Object> reachable(Object root, Predicate<Class<?>> isEntered) {
    List<Object> found = new ArrayList<>(List.of(root));
    Set<Object> seen = identitySet(found);
    for (int i = 0; i < found.size() && found.size() < OBJECTS_MAX; i++) {
      if (isEntered.test(found.get(i).getClass())) {
        CapturedValues.partsOf(found.get(i)).stream().filter(part -> part != null && seen.add(part)).forEach(found::add);
      }
    }
    return found;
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
