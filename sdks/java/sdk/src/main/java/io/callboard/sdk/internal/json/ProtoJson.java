package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.JavaType;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonSerializer;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.module.SimpleDeserializers;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.protobuf.Message;
import com.google.protobuf.util.JsonFormat;
import java.io.IOException;

/** Writes and reads the protobuf messages inside JSON values as ProtoJSON. */
final class ProtoJson {
  private ProtoJson() {}

  static SimpleModule module() {
    SimpleModule module = new SimpleModule("callboard-protobuf").addSerializer(Message.class, new MessageWriter());
    module.setDeserializers(new SimpleDeserializers() {
      private static final long serialVersionUID = 1L;

      @Override
      public JsonDeserializer<?> findBeanDeserializer(JavaType type, DeserializationConfig config, BeanDescription description) {
        return type.isTypeOrSubTypeOf(Message.class) && type.isConcrete() ? new MessageReader(type.getRawClass()) : null;
      }
    });
    return module;
  }

  /** Returns the types that an Any in the message may hold: those of its file and of the files that it imports. */
  private static JsonFormat.TypeRegistry typesOf(com.google.protobuf.MessageOrBuilder message) {
    return JsonFormat.TypeRegistry.newBuilder().add(message.getDescriptorForType()).build();
  }

  private static final class MessageWriter extends JsonSerializer<Message> {
    @Override
    public void serialize(Message message, JsonGenerator out, SerializerProvider provider) throws IOException {
      String text = JsonFormat.printer().usingTypeRegistry(typesOf(message)).sortingMapKeys().print(message);
      provider.defaultSerializeValue(ExactJson.MAPPER.readTree(text), out);
    }
  }

  private static final class MessageReader extends JsonDeserializer<Message> {
    private final Class<?> type;

    MessageReader(Class<?> type) {
      this.type = type;
    }

    @Override
    public Message deserialize(JsonParser in, DeserializationContext context) throws IOException {
      try {
        Message.Builder builder = (Message.Builder) type.getMethod("newBuilder").invoke(null);
        JsonFormat.parser().usingTypeRegistry(typesOf(builder)).ignoringUnknownFields().merge(context.readTree(in).toString(), builder);
        return builder.build();
      } catch (ReflectiveOperationException | InvalidProtocolBufferException e) {
        return context.reportInputMismatch(type, "the value is not a %s: %s", type.getSimpleName(), e.getMessage());
      }
    }
  }
}
