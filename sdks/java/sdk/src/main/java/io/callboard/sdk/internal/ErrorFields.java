package io.callboard.sdk.internal;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.BooleanNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.Codecs;
import io.callboard.sdk.internal.json.ExactJson;
import io.grpc.Status;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.Arrays;
import java.util.Collection;
import java.util.Iterator;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;

/** Stores and restores one field of an exception, and finds out whether that changes its value. */
final class ErrorFields {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.host");
  private static final int COMPARISON_DEPTH_MAX = 8;

  private ErrorFields() {}

  /** Redacts credentials. Throws if JSON cannot hold the value. */
  static JsonNode describe(Field field, Throwable thrown) throws IllegalAccessException {
    field.setAccessible(true);
    Object value = field.get(thrown);
    ObjectNode description = ExactJson.MAPPER.createObjectNode();
    if (value == null) {
      return description;
    }
    JsonNode encoded;
    if (isCause(field)) {
      encoded = BooleanNode.valueOf(value == thrown.getCause());
    } else if (value instanceof Status status && field.getType() == Status.class) {
      encoded = description.objectNode().put("code", status.getCode().value()).put("description", ErrorClasses.clip(status.getDescription()));
    } else if (ErrorHeaders.supports(field.getType())) {
      encoded = ErrorHeaders.encode(value);
    } else {
      encoded = JsonMessages.TREE.decode(Codecs.json(field.getGenericType()).encode(value));
      if (field.getType().isAssignableFrom(TreeMap.class) && value instanceof Map<?, ?> map && ErrorHeaders.ignoresCase(map)) {
        description.put("ignoresCase", true);
      }
      if (!keepsTypes(value, decode(field, description.set("value", encoded), null), 0)) {
        description.put("changed", true);
      }
    }
    return description.set("value", ErrorRedaction.redact(field.getName(), encoded));
  }

  /** Returns whether the field has its original value. */
  static boolean restore(Throwable own, Field field, JsonNode description, Throwable cause) throws IllegalAccessException {
    if (!description.has("value")) {
      return description.isObject() && description.isEmpty();
    }
    try {
      Object decoded = decode(field, description, cause);
      field.setAccessible(true);
      field.set(own, decoded);
      return decoded != null && !description.has("changed") && !ErrorRedaction.isRedacted(description);
    } catch (RuntimeException e) {
      LOG.log(System.Logger.Level.DEBUG, "cannot restore {0}: {1}", field, e);
      return false;
    }
  }

  /** For such a field, the journal stores only whether it refers to the cause. */
  private static boolean isCause(Field field) {
    return Throwable.class.isAssignableFrom(field.getType());
  }

  private static Object decode(Field field, JsonNode description, Throwable cause) {
    JsonNode value = description.get("value");
    if (isCause(field)) {
      return value.booleanValue() ? cause : null;
    } else if (field.getType() == Status.class) {
      return Status.fromCodeValue(value.get("code").asInt()).withDescription(value.path("description").textValue()).withCause(cause);
    } else if (ErrorHeaders.supports(field.getType())) {
      return ErrorHeaders.decode(field.getType(), value);
    }
    Object decoded = Codecs.json(field.getGenericType()).decode(JsonMessages.TREE.write(value));
    return description.has("ignoresCase") ? ErrorHeaders.ignoringCase((Map<?, ?>) decoded) : decoded;
  }

  /** Finds the values that are lost or read back as another type, such as a record or a Long that is declared as Object. */
  private static boolean keepsTypes(Object original, Object copy, int depth) {
    if (original == null || depth > COMPARISON_DEPTH_MAX) {
      return true;
    } else if (original instanceof Map<?, ?> map && copy instanceof Map<?, ?> other) {
      return (!ErrorHeaders.ignoresCase(map) || ErrorHeaders.ignoresCase(other))
          && map.entrySet().stream().allMatch(it -> other.containsKey(it.getKey()) && keepsTypes(it.getValue(), other.get(it.getKey()), depth + 1));
    } else if (original.equals(copy)) {
      return true;
    } else if (original instanceof Collection<?> items && copy instanceof Collection<?> other) {
      Iterator<?> copies = other.iterator();
      return items instanceof Set == other instanceof Set
          && items.stream().allMatch(item -> copies.hasNext() && keepsTypes(item, copies.next(), depth + 1));
    } else if (original instanceof Object[] items && copy instanceof Object[] other) {
      return keepsTypes(Arrays.asList(items), Arrays.asList(other), depth);
    }
    return copy != null
        && original.getClass() == copy.getClass()
        && Instances.hierarchy(copy.getClass()).flatMap(Instances::fields).allMatch(it -> keepsTypes(read(it, original), read(it, copy), depth + 1));
  }

  /** Returns null for a transient field, and for one of the JDK. */
  private static Object read(Field field, Object owner) {
    try {
      return !Modifier.isTransient(field.getModifiers()) && field.trySetAccessible() ? field.get(owner) : null;
    } catch (IllegalAccessException e) {
      throw new IllegalStateException(e);
    }
  }
}
