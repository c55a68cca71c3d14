package io.callboard.sdk;

import java.util.Objects;

/**
 * Offers an action, a declared query or a workflow as a tool of the node's MCP endpoint.
 *
 * @param description the text from which a model learns when to use the tool
 * @param name the tool's name; empty for {@code TYPE_ACTION}, or the workflow's name
 * @param key the pattern of the actor's key or the run's id, such as <code>{subject}</code>; empty for <code>{key}</code>
 */
public record Tool(String description, String name, String key) {
  /** Checks that nothing is null. */
  public Tool {
    Objects.requireNonNull(description, "description");
    Objects.requireNonNull(name, "name");
    Objects.requireNonNull(key, "key");
  }

  /** Describes a tool with the default name, whose key the model chooses. */
  public static Tool of(String description) {
    return new Tool(description, "", "");
  }

  /** Sets the tool's name. */
  public Tool withName(String toolName) {
    return new Tool(description, toolName, key);
  }

  /** Sets the pattern of the key. */
  public Tool withKey(String pattern) {
    return new Tool(description, name, pattern);
  }
}
