package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.node.TreeTraversingParser;
import com.fasterxml.jackson.databind.type.CollectionType;
import java.io.IOException;
import java.util.EnumSet;

/**
 * Decodes an {@code EnumSet}, including the format of earlier releases. On JDKs where
 * {@code EnumSet} is sealed, those releases stored the class name too:
 * {@code ["RegularEnumSet", ["MONDAY"]]}.
 */
final class LegacyEnumSetDeserializer extends DelegatingDeserializer {
  private static final long serialVersionUID = 1L;

  private LegacyEnumSetDeserializer(JsonDeserializer<?> sets) {
    super(sets);
  }

  static final class Modifier extends BeanDeserializerModifier {
    private static final long serialVersionUID = 1L;

    @Override
    public JsonDeserializer<?> modifyCollectionDeserializer(
        DeserializationConfig config, CollectionType type, BeanDescription description, JsonDeserializer<?> deserializer) {
      return type.hasRawClass(EnumSet.class) ? new LegacyEnumSetDeserializer(deserializer) : deserializer;
    }
  }

  @Override
  protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> sets) {
    return new LegacyEnumSetDeserializer(sets);
  }

  @Override
  public Object deserialize(JsonParser parser, DeserializationContext context) throws IOException {
    JsonNode tree = context.readTree(parser);
    boolean named = tree.size() == 2 && tree.path(0).isTextual() && tree.path(1).isArray();
    try (JsonParser set = new TreeTraversingParser(named ? tree.get(1) : tree, parser.getCodec())) {
      set.nextToken();
      return super.deserialize(set, context);
    }
  }
}
