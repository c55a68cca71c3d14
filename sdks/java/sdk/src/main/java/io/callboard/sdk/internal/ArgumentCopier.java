package io.callboard.sdk.internal;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.introspect.BeanPropertyDefinition;
import com.google.protobuf.Message;
import io.callboard.sdk.internal.json.ExactJson;
import java.lang.reflect.Array;
import java.lang.reflect.Constructor;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.lang.reflect.RecordComponent;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;

/**
 * Makes a deep copy of a step's argument. It copies arrays, the JDK's usual collections, records, and objects whose fields
 * are all JSON properties. It shares the keys of maps and any other object, which may be a connection or a service.
 */
final class ArgumentCopier {
  /** The fields of a class, or none if it is not plain data. */
  private static final ClassValue<List<Field>> DATA_FIELDS = new ClassValue<>() {
    @Override
    protected List<Field> computeValue(Class<?> type) {
      List<String> properties = ExactJson.MAPPER.getSerializationConfig().introspect(ExactJson.MAPPER.constructType(type))
          .findProperties().stream().filter(BeanPropertyDefinition::couldSerialize).map(BeanPropertyDefinition::getInternalName).toList();
      List<Field> fields = Instances.hierarchy(type).flatMap(Instances::fields).toList();
      return fields.stream().allMatch(field -> properties.contains(field.getName()) && field.trySetAccessible()) ? fields : List.of();
    }
  };

  /** Keeps aliases, and ends cycles. */
  private final Map<Object, Object> copies = new IdentityHashMap<>();

  private ArgumentCopier() {}

  @SuppressWarnings("unchecked") // The copy has the class of the original, or the interface of a private class.
  static <A> A copy(A value) {
    return (A) new ArgumentCopier().copyOf(value);
  }

  private Object copyOf(Object value) {
    if (value == null || value instanceof String || value instanceof Number || value instanceof Enum || value instanceof Message
        || value instanceof Throwable) {
      return value;
    }
    if (copies.putIfAbsent(value, value) == null) {
      try {
        copies.put(value, create(value));
      } catch (ReflectiveOperationException | RuntimeException notCopyable) {
        copies.put(value, value);
      }
    }
    return copies.get(value);
  }

  private Object create(Object value) throws ReflectiveOperationException {
    if (value.getClass().isArray()) {
      return copyArray(value);
    } else if (value instanceof JsonNode tree) {
      return tree.deepCopy();
    } else if (value instanceof Optional<?> optional) {
      return optional.map(this::copyOf);
    } else if (value.getClass().getName().startsWith("java.")) {
      return copyJdkObject(value);
    }
    return value instanceof Record ? copyRecord(value) : copyFields(value);
  }

  private Object copyArray(Object array) {
    Object copy = Array.newInstance(array.getClass().getComponentType(), Array.getLength(array));
    System.arraycopy(array, 0, copy, 0, Array.getLength(array));
    if (copy instanceof Object[] elements) {
      Arrays.setAll(elements, index -> copyOf(elements[index]));
    }
    return copy;
  }

  @SuppressWarnings("unchecked") // Each element is replaced with its copy.
  private Object copyJdkObject(Object value) throws ReflectiveOperationException {
    Object copy = shallowCopy(value);
    if (copy != value && copy instanceof Map) {
      ((Map<Object, Object>) copy).replaceAll((key, element) -> copyOf(element));
    } else if (copy != value && copy instanceof Collection<?> elements) {
      List<Object> copied = elements.stream().map(this::copyOf).toList();
      elements.clear();
      ((Collection<Object>) elements).addAll(copied);
    }
    return copy;
  }

  private static Object shallowCopy(Object value) throws ReflectiveOperationException {
    Class<?> type = value.getClass();
    if (Modifier.isPublic(type.getModifiers())) {
      return value instanceof Cloneable ? type.getMethod("clone").invoke(value) : value;
    } else if (value instanceof List<?> list) {
      return new ArrayList<>(list);
    } else if (type.getNestHost() == Set.of().getClass().getNestHost()) {
      // Other private sets and maps may be views that compare their keys in another way.
      return value instanceof Set<?> set ? new LinkedHashSet<>(set) : new LinkedHashMap<>((Map<?, ?>) value);
    }
    return value;
  }

  private Object copyRecord(Object value) throws ReflectiveOperationException {
    RecordComponent[] components = value.getClass().getRecordComponents();
    Object[] arguments = new Object[components.length];
    boolean isMutable = false;
    for (int i = 0; i < components.length; i++) {
      Field field = value.getClass().getDeclaredField(components[i].getName());
      field.setAccessible(true);
      Object original = field.get(value);
      arguments[i] = copyOf(original);
      isMutable |= arguments[i] != original;
    }
    Constructor<?> canonical = value.getClass().getDeclaredConstructor(Arrays.stream(components).map(RecordComponent::getType).toArray(Class<?>[]::new));
    canonical.setAccessible(true);
    return isMutable ? canonical.newInstance(arguments) : value;
  }

  private Object copyFields(Object value) throws ReflectiveOperationException {
    List<Field> fields = DATA_FIELDS.get(value.getClass());
    if (fields.isEmpty()) {
      return value;
    }
    Object copy = Instances.create(value.getClass(), Object.class.getConstructor());
    copies.put(value, copy);
    boolean isMutable = false;
    for (Field field : fields) {
      Object original = field.get(value);
      Object copied = copyOf(original);
      field.set(copy, copied);
      isMutable |= copied != original || !Modifier.isFinal(field.getModifiers());
    }
    // A constant keeps its identity.
    return isMutable ? copy : value;
  }
}
