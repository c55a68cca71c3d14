package io.callboard.sdk.internal;

import com.fasterxml.jackson.databind.JsonNode;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.sdk.internal.json.ExactJson;
import java.lang.reflect.Constructor;
import java.lang.reflect.Method;
import java.time.Duration;
import java.time.format.DateTimeParseException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;

/** Restores the part of an exception that a class of the JDK or the SDK declares. Only a constructor can set those fields. */
final class ErrorConstructors {
  private static final String MESSAGE = "getMessage";
  /** The getters for the parameters of a constructor. The keys are names, because a runtime may lack the module java.sql. */
  private static final Map<String, List<String>> GETTERS = Map.of(
      "java.lang.Throwable", List.of(MESSAGE),
      "java.net.HttpRetryException", List.of(MESSAGE, "responseCode", "getLocation"),
      "java.net.URISyntaxException", List.of("getInput", "getReason", "getIndex"),
      "java.nio.file.FileSystemException", List.of("getFile", "getOtherFile", "getReason"),
      "java.nio.file.InvalidPathException", List.of("getInput", "getReason", "getIndex"),
      "java.sql.SQLException", List.of(MESSAGE, "getSQLState", "getErrorCode"),
      "java.text.ParseException", List.of(MESSAGE, "getErrorOffset"),
      "java.time.format.DateTimeParseException", List.of(MESSAGE, "getParsedString", "getErrorIndex"),
      "java.util.MissingResourceException", List.of(MESSAGE, "getClassName", "getKey"),
      "java.util.regex.PatternSyntaxException", List.of("getDescription", "getPattern", "getIndex"));

  private ErrorConstructors() {}

  /** Returns the getters whose values {@link #create} needs besides the message. */
  static List<Method> getters(Class<?> type) {
    Class<?> base = baseOf(type);
    List<String> names = GETTERS.get(base.getName());
    return Arrays.stream(base.getMethods()).filter(method -> names.contains(method.getName()) && !method.getName().equals(MESSAGE)).toList();
  }

  static Throwable create(Class<? extends Throwable> type, String message, JsonNode values) throws ReflectiveOperationException {
    Class<?> base = baseOf(type);
    List<Class<?>> parameters = new ArrayList<>();
    List<Object> arguments = new ArrayList<>();
    for (String getter : GETTERS.get(base.getName())) {
      Class<?> parameter = base.getMethod(getter).getReturnType();
      parameters.add(parameter);
      arguments.add(getter.equals(MESSAGE) ? message : ExactJson.MAPPER.convertValue(values.get(getter), parameter));
    }
    if (base == DateTimeParseException.class) {
      parameters.set(1, CharSequence.class);
    }
    return Instances.create(type, base.getConstructor(parameters.toArray(Class<?>[]::new)), arguments.toArray());
  }

  /** Creates a subclass of CallException with the content of {@code plain}. */
  static Throwable create(Class<? extends Throwable> type, String message, CallException plain) throws ReflectiveOperationException {
    Constructor<?> base =
        CallException.class.getConstructor(ErrorCode.class, String.class, String.class, RetryAdvice.class, Duration.class, Map.class, List.class);
    return Instances.create(type, base, plain.code(), plain.reason(), message, plain.retry(), plain.retryAfter(), plain.metadata(), plain.details());
  }

  /** Returns the superclass whose constructor {@link #create} calls. */
  static Class<?> baseOf(Class<?> type) {
    return Instances.hierarchy(type).filter(one -> GETTERS.containsKey(one.getName())).findFirst().orElseThrow();
  }
}
