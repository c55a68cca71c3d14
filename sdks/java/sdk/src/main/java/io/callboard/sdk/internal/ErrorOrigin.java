package io.callboard.sdk.internal;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.ActorError;
import java.util.Set;

/**
 * Tells an exception's class that a deploy has changed from one that this host never had. A stored exception names
 * the workflow whose host could load its class.
 *
 * @param workflow the running workflow
 * @param workflows all workflows of this host
 */
record ErrorOrigin(String workflow, Set<String> workflows, ClassLoader loader) {
  void mark(ObjectNode description, Throwable thrown) {
    try {
      if (Class.forName(thrown.getClass().getName(), false, loader) == thrown.getClass()) {
        description.put("workflow", workflow).put("actorError", thrown instanceof ActorError);
      }
    } catch (ClassNotFoundException | LinkageError ofAnotherLoader) {
      // The first execution cannot restore it either.
    }
  }

  /** Returns whether this application could load the class when it stored the exception. */
  boolean isOwn(JsonNode description) {
    return isMarked(description) && workflows.contains(description.get("workflow").asText());
  }

  /** Returns whether a child of another application has stored the exception. */
  boolean isForeign(JsonNode description) {
    return isMarked(description) && !isOwn(description);
  }

  /** A marked description has an entry for each field, so a field without one is new. */
  static boolean isMarked(JsonNode description) {
    return description.has("workflow");
  }

  /** Returns whether a catch clause can name the class of the outermost exception, which otherwise becomes a cause. */
  static boolean isCatchable(JsonNode description) {
    return description.path("actorError").asBoolean();
  }
}
