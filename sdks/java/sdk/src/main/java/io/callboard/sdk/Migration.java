package io.callboard.sdk;

import com.fasterxml.jackson.databind.JsonNode;
import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import io.callboard.sdk.internal.ProtobufCodec;
import io.callboard.sdk.internal.json.ExactJson;
import io.callboard.sdk.internal.json.MediaType;
import io.callboard.type.v1.Payload;
import java.io.IOException;

/**
 * Converts a state from an earlier schema version to the current one, before any action sees it. The result is stored
 * by the next turn that changes something.
 */
@FunctionalInterface
public interface Migration {
  /**
   * Converts a state.
   *
   * @param state the stored bytes, with their content type
   * @param version the schema version of the stored state; 0 if it is unversioned
   * @return the state in the current schema
   * @throws Exception if the conversion fails. The stored state is then left unchanged, and the
   *     actor's calls can run only on a host that can read that state
   */
  Payload migrate(Payload state, int version) throws Exception;

  /** A migration from JSON to JSON. */
  @FunctionalInterface
  interface OfJson {
    /**
     * Converts a state.
     *
     * @param state the stored state, which may be modified in place
     * @param version the schema version of the stored state; 0 if it is unversioned
     * @return the state in the current schema
     * @throws Exception if the conversion fails
     */
    JsonNode migrate(JsonNode state, int version) throws Exception;
  }

  /** A migration from JSON to a protobuf message. */
  @FunctionalInterface
  interface ToMessage {
    /**
     * Converts a state.
     *
     * @param state the stored state
     * @param version the schema version of the stored state; 0 if it is unversioned
     * @return the state in the current schema
     * @throws Exception if the conversion fails
     */
    Message migrate(JsonNode state, int version) throws Exception;
  }

  /** A migration from stored bytes to a protobuf message. */
  @FunctionalInterface
  interface FromBytes {
    /**
     * Converts a state.
     *
     * @param bytes the stored state; parse it with the message class of its version
     * @param version the schema version of the stored state; 0 if it is unversioned
     * @return the state in the current schema
     * @throws Exception if the conversion fails
     */
    Message migrate(ByteString bytes, int version) throws Exception;
  }

  /**
   * Creates a migration that works on the stored bytes. Use it when a protobuf field has changed its type or number.
   *
   * @param migration converts the bytes to the current message
   * @return the migration
   */
  static Migration fromBytes(FromBytes migration) {
    return (state, version) -> ProtobufCodec.payload(migration.migrate(state.getData(), version));
  }

  /**
   * Creates a migration for JSON states.
   *
   * @param migration converts the JSON tree
   * @return the migration
   */
  static Migration json(OfJson migration) {
    return (state, version) -> {
      JsonNode today = migration.migrate(tree(state), version);
      return state.toBuilder().setData(ByteString.copyFrom(ExactJson.MAPPER.writeValueAsBytes(today))).build();
    };
  }

  /**
   * Creates a migration from JSON states to a protobuf message. States that are already protobuf messages are left
   * unchanged.
   *
   * @param migration converts the JSON tree to the message
   * @return the migration
   */
  static Migration toMessage(ToMessage migration) {
    return (state, version) ->
        ProtobufCodec.isMessage(state) ? state : ProtobufCodec.payload(migration.migrate(tree(state), version));
  }

  private static JsonNode tree(Payload state) throws IOException {
    if (!MediaType.bare(state.getContentType()).equals("application/json")) {
      throw new IOException("the state is " + state.getContentType() + ", not JSON");
    }
    return ExactJson.MAPPER.readTree(state.getData().newInput());
  }
}
