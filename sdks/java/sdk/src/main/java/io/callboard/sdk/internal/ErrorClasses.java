package io.callboard.sdk.internal;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.CallException;
import io.callboard.sdk.Codecs;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.sdk.internal.json.ExactJson;
import java.io.IOException;
import java.lang.reflect.Constructor;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/** Stores the class and the fields of an application's exception, and creates an equal exception in a replay. */
final class ErrorClasses {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.host");
  private static final int BYTES_MAX = 16 * 1024;
  private static final int MESSAGE_LENGTH_MAX = 1_024;

  private ErrorClasses() {}

  /** Returns an empty string for the SDK's own classes. Omits the fields that JSON cannot hold, or that are too large. */
  static String describe(Throwable thrown) {
    if (thrown.getClass() == ActorError.class || thrown.getClass() == CallException.class) {
      return "";
    }
    String message = thrown.getMessage();
    ObjectNode description = ExactJson.MAPPER.createObjectNode().put("javaClass", thrown.getClass().getName());
    description.put("message", message == null ? null : message.substring(0, Math.min(message.length(), MESSAGE_LENGTH_MAX)));
    ObjectNode values = description.putObject("fields");
    for (Field field : fields(thrown.getClass())) {
      try {
        values.set(field.getName(), JsonMessages.TREE.decode(Codecs.json(field.getGenericType()).encode(field.get(thrown))));
      } catch (IllegalAccessException | RuntimeException | StackOverflowError e) {
        LOG.log(System.Logger.Level.DEBUG, "cannot store {0}: {1}", field, e);
      }
      if (description.toString().getBytes(StandardCharsets.UTF_8).length > BYTES_MAX) {
        values.remove(field.getName());
      }
    }
    return description.toString();
  }

  /** Returns the own exception if every handler of {@code plain} also catches it. Otherwise, it becomes the cause of {@code plain}. */
  static CallException restore(CallException plain, String text, ClassLoader loader) {
    try {
      JsonNode description = ExactJson.MAPPER.readTree(text);
      if (!description.has("javaClass")) {
        return plain;
      }
      Class<? extends Throwable> type = Class.forName(description.get("javaClass").asText(), false, loader).asSubclass(Throwable.class);
      Throwable own = create(type, plain, description.path("message").textValue());
      for (Field field : fields(type)) {
        JsonNode value = description.path("fields").get(field.getName());
        if (value != null) {
          field.set(own, Codecs.json(field.getGenericType()).decode(JsonMessages.TREE.write(value)));
        }
      }
      return plain.getClass().isInstance(own) ? (CallException) own : (CallException) plain.initCause(own);
    } catch (IOException | ReflectiveOperationException | RuntimeException | LinkageError e) {
      LOG.log(System.Logger.Level.DEBUG, "cannot restore the class of the error {0}: {1}", plain, e);
      return plain;
    }
  }

  /** Runs only the constructor of a base class, as deserialization does, because the arguments of the others are unknown. */
  private static Throwable create(Class<?> type, CallException plain, String message) throws ReflectiveOperationException {
    Constructor<?> base = Throwable.class.getConstructor(String.class);
    Object[] arguments = {message};
    if (CallException.class.isAssignableFrom(type)) {
      base = CallException.class.getConstructor(ErrorCode.class, String.class, String.class, RetryAdvice.class, Duration.class, Map.class, List.class);
      arguments = new Object[] {plain.code(), plain.reason(), plain.getMessage(), plain.retry(), plain.retryAfter(), plain.metadata(), plain.details()};
    } else if (isBase(type)) {
      // The fields of the JDK's classes are not accessible, so only their own constructor leaves them valid.
      return (Throwable) type.getConstructor(String.class).newInstance(arguments);
    }
    Class<?> factory = Class.forName("sun.reflect.ReflectionFactory");
    Object constructor =
        factory.getMethod("newConstructorForSerialization", Class.class, Constructor.class)
            .invoke(factory.getMethod("getReflectionFactory").invoke(null), type, base);
    return (Throwable) ((Constructor<?>) constructor).newInstance(arguments);
  }

  private static boolean isBase(Class<?> type) {
    return type == ActorError.class || type == CallException.class || type.getName().startsWith("java.");
  }

  private static List<Field> fields(Class<?> type) {
    return Stream.<Class<?>>iterate(type, one -> !isBase(one), Class::getSuperclass)
        .flatMap(one -> Arrays.stream(one.getDeclaredFields()))
        .filter(field -> !field.isSynthetic() && (field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0 && field.trySetAccessible())
        .toList();
  }
}
