package io.callboard.sdk.internal.json;

import com.dynatrace.hash4j.hashing.Hashing;
import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.google.protobuf.ByteString;
import io.callboard.sdk.CallException;
import io.callboard.type.v1.Payload;
import java.io.IOException;
import java.util.Comparator;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;

/** Encodes equal values to the same text in every process, although the order of a set or a map can differ. */
public final class CanonicalJson {
  /** The size above which the text is replaced with its hash. */
  private static final int BYTES_MAX = 4 * 1024;
  private static final ObjectMapper MAPPER = ExactJson.MAPPER.copy()
      .registerModule(new SimpleModule().addSerializer(Set.class, new SortedSets()).addSerializer(Throwable.class, new Exceptions()));

  private static final class SortedSets extends JsonSerializer<Object> {
    @Override
    public void serialize(Object set, JsonGenerator out, SerializerProvider provider) throws IOException {
      out.writeObject(((Set<?>) set).stream().map(CanonicalJson::tree).sorted(Comparator.comparing(JsonNode::toString)).toList());
    }
  }

  /** Omits the parts that can differ in a replay: the stack trace, and a message that the journal does not hold. */
  private static final class Exceptions extends JsonSerializer<Throwable> {
    @Override
    public void serialize(Throwable thrown, JsonGenerator out, SerializerProvider provider) throws IOException {
      // The host and the node describe a stopped operation in different words.
      boolean isStored = thrown instanceof CallException error && !error.reason().equals("OPERATION_STOPPED");
      out.writeString(isStored ? thrown.getMessage() : thrown.getClass().getName());
    }
  }

  private CanonicalJson() {}

  /** Returns the value as JSON, or a hash of that. */
  public static Payload digest(Object value) {
    ByteString data = ByteString.copyFromUtf8(tree(value).toString());
    if (data.size() > BYTES_MAX) {
      data = ByteString.copyFromUtf8("\"" + Long.toHexString(Hashing.xxh3_64().hashBytesToLong(data.toByteArray())) + "\"");
    }
    return Payload.newBuilder().setContentType("application/json").setData(data).build();
  }

  private static JsonNode tree(Object value) {
    JsonNode tree = MAPPER.valueToTree(value);
    sortFields(tree);
    return tree;
  }

  private static void sortFields(JsonNode tree) {
    tree.forEach(CanonicalJson::sortFields);
    if (tree instanceof ObjectNode object) {
      Map<String, JsonNode> sorted = new TreeMap<>();
      object.properties().forEach(field -> sorted.put(field.getKey(), field.getValue()));
      object.removeAll().setAll(sorted);
    }
  }
}
