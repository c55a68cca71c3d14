package io.callboard.sdk.internal;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.Action;
import io.callboard.sdk.Codec;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.sdk.internal.json.JsonCodec;
import io.callboard.type.v1.Payload;
import java.util.function.Function;

/** The JSON arguments and replies of the queries and log reads that a node serves. */
public final class JsonMessages {
  /** The built-in action that runs an ad-hoc query. */
  public static final String QUERY = "$query";
  /** The built-in action that reads a log. */
  public static final String LOG = "$log";
  /** The codec for JSON trees, which keeps all digits of numbers. */
  public static final JsonCodec<JsonNode> TREE = new JsonCodec<>(ExactJson.MAPPER, ExactJson.MAPPER.constructType(JsonNode.class));

  private JsonMessages() {}

  /**
   * Creates an action for callers.
   *
   * @param name the action's name
   * @param decoder converts a reply, or throws IllegalArgumentException
   * @param <O> the type of the replies
   * @return the action
   */
  public static <O> Action<JsonNode, O> action(String name, Function<JsonNode, O> decoder) {
    return new Action<>(name, TREE, new ReplyCodec<>(decoder));
  }

  private record ReplyCodec<O>(Function<JsonNode, O> decoder) implements Codec<O> {
    @Override
    public Payload encode(O value) {
      throw new UnsupportedOperationException("only a node encodes the reply of a query");
    }

    @Override
    public O decode(Payload payload) {
      if (TREE.decode(payload) instanceof ObjectNode reply) {
        return decoder.apply(reply);
      }
      throw new IllegalArgumentException("it is not a page");
    }

    @Override
    public String typeName() {
      return "";
    }

    @Override
    public boolean mutable() {
      return true;
    }
  }
}
