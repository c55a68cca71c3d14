package io.callboard.sdk.internal;

import java.lang.reflect.Constructor;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.stream.Stream;

/** Builds objects of the application's classes field by field. */
final class Instances {
  private Instances() {}

  /** Runs only the constructor of a base class, as deserialization does, because the arguments of the others are unknown. */
  static <T> T create(Class<T> type, Constructor<?> base, Object... arguments) throws ReflectiveOperationException {
    Class<?> factory = Class.forName("sun.reflect.ReflectionFactory");
    Object constructor =
        factory.getMethod("newConstructorForSerialization", Class.class, Constructor.class)
            .invoke(factory.getMethod("getReflectionFactory").invoke(null), type, base);
    return type.cast(((Constructor<?>) constructor).newInstance(arguments));
  }

  /** Returns a class and its superclasses. */
  static Stream<Class<?>> hierarchy(Class<?> type) {
    return Stream.iterate(type, one -> one != null, Class::getSuperclass);
  }

  /** Returns the instance fields that a class itself declares. */
  static Stream<Field> fields(Class<?> type) {
    return Arrays.stream(type.getDeclaredFields()).filter(field -> !Modifier.isStatic(field.getModifiers()));
  }
}
