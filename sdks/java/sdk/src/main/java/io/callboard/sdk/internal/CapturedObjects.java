package io.callboard.sdk.internal;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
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

/** Notices a step that changes a collection or a holder that its lambda has captured from the function. */
final class CapturedObjects {
  /** How many objects are searched. A change beyond them is not noticed. */
  private static final int OBJECTS_MAX = 256;
  private static final int ARRAY_ITEMS_MAX = 32;

  private final List<Object> objects;
  private final List<Object> states;

  /** Records the objects that the lambda and the lambdas inside it capture. */
  CapturedObjects(Object body) {
    objects = reachable(body, false).stream().filter(it -> stateOf(it) != null).toList();
    states = objects.stream().map(CapturedObjects::stateOf).toList();
  }

  /** Returns true if an object has changed that the function itself does not capture, as it does a test's counter. */
  boolean hasChanged(Object function) {
    for (int i = 0; i < objects.size(); i++) {
      Object object = objects.get(i);
      if (!Objects.equals(states.get(i), stateOf(object)) && reachable(function, true).stream().noneMatch(shared -> shared == object)) {
        return true;
      }
    }
    return false;
  }

  private static List<Object> reachable(Object root, boolean entersServices) {
    List<Object> found = new ArrayList<>(List.of(root));
    Set<Object> seen = Collections.newSetFromMap(new IdentityHashMap<>());
    for (int i = 0; i < found.size() && found.size() < OBJECTS_MAX; i++) {
      Class<?> type = found.get(i).getClass();
      if (type.isSynthetic() || entersServices && type.getClassLoader() != null && !isOfSdk(type)) {
        CapturedValues.partsOf(found.get(i)).stream().filter(part -> part != null && seen.add(part)).forEach(found::add);
      }
    }
    return found;
  }

  private static boolean isOfSdk(Class<?> type) {
    return type.getPackageName().equals(CapturedObjects.class.getPackageName());
  }

  /** Returns null for an object that is not watched. */
  private static Object stateOf(Object value) {
    try {
      return readState(value);
    } catch (ConcurrentModificationException viewOfChangedList) {
      return null;
    }
  }

  private static Object readState(Object value) {
    if (value instanceof Collection<?> items && value.getClass().getClassLoader() == null) {
      return items.size();
    }
    if (value instanceof Map<?, ?> entries && value.getClass().getClassLoader() == null) {
      return entries.size();
    }
    if (value instanceof StringBuilder text) {
      return text.length();
    }
    if (value instanceof AtomicReference<?> holder) {
      return System.identityHashCode(holder.get());
    }
    if (value instanceof Object[] items) {
      return Arrays.stream(items).limit(ARRAY_ITEMS_MAX).map(System::identityHashCode).toList();
    }
    if (value instanceof int[] numbers) {
      return Arrays.stream(numbers).limit(ARRAY_ITEMS_MAX).boxed().toList();
    }
    return value instanceof AtomicInteger || value instanceof AtomicLong || value instanceof AtomicBoolean ? value.toString() : null;
  }
}
