package io.callboard.sdk.internal;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.callboard.sdk.internal.IncompleteErrors.Losses;
import io.callboard.sdk.internal.json.ExactJson;
import java.io.IOException;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.stream.Stream;

/** Stores the class, the fields and the causes of an application's exception, and creates an equal exception in a replay. */
final class ErrorClasses {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.host");
  private static final int BYTES_MAX = 16 * 1024;
  private static final int MESSAGE_LENGTH_MAX = 1_024;
  private static final int CHAIN_LENGTH_MAX = 8;

  /** The content of a CallException that is a cause. The operation's error has that of the outermost exception. */
  record Call(ErrorCode code, String reason, RetryAdvice retry, Map<String, String> metadata) {}

  private ErrorClasses() {}

  /** Returns an exception and its first causes. */
  static List<Throwable> chain(Throwable thrown) {
    return Stream.iterate(thrown, Objects::nonNull, Throwable::getCause).limit(CHAIN_LENGTH_MAX).toList();
  }

  /** Redacts credentials. Omits the fields that JSON cannot hold, and the fields and causes that are too large. */
  static String describe(Throwable thrown, ErrorOrigin origin) {
    if (isSdkClass(thrown.getClass())) {
      return "";
    }
    ObjectNode root = ExactJson.MAPPER.createObjectNode();
    ObjectNode parent = root;
    for (Throwable one : chain(thrown)) {
      add(root, parent, "cause", () -> outline(one, one != thrown, origin));
      if (!(parent.get("cause") instanceof ObjectNode description)) {
        break;
      }
      for (Field field : fields(one.getClass())) {
        add(root, (ObjectNode) description.get("fields"), field.getName(), () -> ErrorFields.describe(field, one));
      }
      // Programs wrap an exception in an ActorError to keep its secrets inside the host.
      if (one instanceof CallException) {
        break;
      }
      parent = description;
    }
    return root.path("cause").toString();
  }

  private static void add(JsonNode root, ObjectNode parent, String name, Callable<JsonNode> value) {
    JsonNode placeholder = parent.get(name);
    try {
      parent.set(name, value.call());
    } catch (Exception | StackOverflowError e) {
      LOG.log(System.Logger.Level.DEBUG, "cannot store the field {0} of an exception: {1}", name, e);
    }
    if (root.toString().getBytes(StandardCharsets.UTF_8).length > BYTES_MAX) {
      if (placeholder == null) {
        parent.remove(name);
      } else {
        parent.set(name, placeholder);
      }
    }
  }

  private static JsonNode outline(Throwable thrown, boolean isCause, ErrorOrigin origin) throws ReflectiveOperationException {
    ObjectNode description = ExactJson.MAPPER.createObjectNode().put("javaClass", thrown.getClass().getName()).put("message", clip(thrown.getMessage()));
    origin.mark(description, thrown);
    // A placeholder tells a field that cannot be stored from one that a deploy adds.
    ObjectNode placeholders = description.putObject("fields");
    fields(thrown.getClass()).forEach(field -> placeholders.put(field.getName(), false));
    for (Method getter : ErrorConstructors.getters(thrown.getClass())) {
      Object value = getter.invoke(thrown);
      description.putPOJO(getter.getName(), value instanceof String text ? clip(ErrorRedaction.redact(text)) : value);
    }
    if (isCause && thrown instanceof CallException error) {
      description.putPOJO("call", new Call(error.code(), error.reason(), error.retry(), error.metadata()));
    }
    return description;
  }

  /**
   * Returns the own exception if every handler of {@code plain} also catches it. Otherwise, it becomes the cause of {@code plain}.
   * Adds the names of the fields and classes that it cannot restore to {@code losses}.
   */
  static CallException restore(CallException plain, String text, ErrorOrigin origin, Losses losses) {
    try {
      JsonNode description = ExactJson.MAPPER.readTree(text);
      losses.wasCatchable = ErrorOrigin.isCatchable(description);
      Throwable own = restoreChain(description, plain, origin, losses);
      if (plain.getClass().isInstance(own) && own.getClass().getName().equals(description.path("javaClass").asText()) && !isSdkClass(own.getClass())) {
        return (CallException) own;
      }
      return own == null ? plain : (CallException) plain.initCause(own);
    } catch (IOException fromAnotherLanguage) {
      return plain;
    }
  }

  /** Skips the exceptions that cannot be created, and one that equals {@code plain}, which is null for a cause. */
  private static Throwable restoreChain(JsonNode description, CallException plain, ErrorOrigin origin, Losses losses) {
    if (!description.has("javaClass")) {
      return null;
    }
    Throwable cause = restoreChain(description.path("cause"), null, origin, losses);
    try {
      Class<? extends Throwable> type = Class.forName(description.get("javaClass").asText(), false, origin.loader()).asSubclass(Throwable.class);
      if (plain != null && isSdkClass(type)) {
        return cause;
      }
      String message = plain != null && CallException.class.isAssignableFrom(type) ? plain.getMessage() : description.path("message").textValue();
      Throwable own = create(type, message, description, plain, cause, losses.missing);
      if (origin.isOwn(description)) {
        losses.renamed.addAll(renamedFields(type, description.path("fields")));
      }
      String original = withoutAdditions(message, own.getMessage());
      return Objects.equals(original, message) ? own : create(type, original, description, plain, cause, losses.missing);
    } catch (ReflectiveOperationException | RuntimeException | LinkageError e) {
      LOG.log(System.Logger.Level.WARNING, "cannot restore the exception {0}: {1}", description.get("javaClass"), e);
      if (!origin.isForeign(description)) {
        boolean isGone = origin.isOwn(description) && (e instanceof ClassNotFoundException || e instanceof NoClassDefFoundError);
        (isGone ? losses.renamed : losses.missing).add("the class " + description.get("javaClass").asText());
      }
      return cause;
    }
  }

  /** Returns the stored values that have no field, if the class also has a new field. Either alone is a compatible change. */
  private static List<String> renamedFields(Class<?> type, JsonNode stored) {
    List<String> names = fields(type).stream().map(Field::getName).toList();
    return names.stream().allMatch(stored::has) ? List.of() : stored.properties().stream()
        .filter(field -> !names.contains(field.getKey()) && field.getValue().has("value"))
        .map(field -> "the field " + type.getSimpleName() + "." + field.getKey())
        .toList();
  }

  /** Removes the text that an overriding getMessage adds, which {@code shown} has twice. */
  private static String withoutAdditions(String stored, String shown) {
    int start = stored == null || shown == null ? -1 : shown.indexOf(stored);
    if (start < 0) {
      return stored;
    }
    String suffix = shown.substring(start + stored.length());
    int end = stored.length() - suffix.length();
    return start <= end && stored.startsWith(shown.substring(0, start)) && stored.endsWith(suffix) ? stored.substring(start, end) : stored;
  }

  private static Throwable create(
      Class<? extends Throwable> type, String message, JsonNode description, CallException plain, Throwable cause, List<String> missing)
      throws ReflectiveOperationException {
    Throwable own = CallException.class.isAssignableFrom(type)
        ? ErrorConstructors.create(type, message, plain != null ? plain : callOf(description))
        : ErrorConstructors.create(type, message, description);
    for (Field field : fields(type)) {
      JsonNode stored = description.path("fields").path(field.getName());
      boolean isNew = stored.isMissingNode() && ErrorOrigin.isMarked(description);
      if (!isNew && !ErrorFields.restore(own, field, stored, cause)) {
        missing.add(type.getSimpleName() + "." + field.getName());
      }
    }
    return cause == null || own.getCause() != null ? own : own.initCause(cause);
  }

  private static CallException callOf(JsonNode description) {
    Call call = ExactJson.MAPPER.convertValue(description.get("call"), Call.class);
    return new CallException(call.code(), call.reason(), "", call.retry(), Duration.ZERO, call.metadata(), List.of());
  }

  static String clip(String text) {
    return text == null ? null : text.substring(0, Math.min(text.length(), MESSAGE_LENGTH_MAX));
  }

  static boolean isSdkClass(Class<?> type) {
    return type == ActorError.class || type == CallException.class;
  }

  private static List<Field> fields(Class<?> type) {
    return Instances.hierarchy(type)
        .takeWhile(one -> !isSdkClass(one) && one != ErrorConstructors.baseOf(type))
        .flatMap(Instances::fields)
        .filter(field -> !field.isSynthetic() && !Modifier.isTransient(field.getModifiers()))
        .toList();
  }
}
