package io.callboard.sdk.internal;

import com.google.protobuf.Descriptors.FieldDescriptor;
import com.google.protobuf.Descriptors.FileDescriptor;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.protobuf.Message;
import com.google.protobuf.Parser;
import io.callboard.sdk.Codec;
import io.callboard.sdk.internal.json.MediaType;
import io.callboard.type.v1.Payload;
import java.util.Map;
import java.util.Optional;

/**
 * The codec for protobuf messages of one type.
 *
 * @param <M> the type
 */
public final class ProtobufCodec<M extends Message> implements Codec<M> {
  private static final String PROTOBUF = "application/protobuf";

  private final M prototype;
  private final Parser<M> parser;
  private final String typeName;

  /**
   * Creates the codec.
   *
   * @param prototype the type's default instance
   */
  @SuppressWarnings("unchecked") // A message's parser parses messages of its own type.
  public ProtobufCodec(M prototype) {
    this.prototype = prototype;
    this.parser = (Parser<M>) prototype.getParserForType();
    this.typeName = prototype.getDescriptorForType().getFullName();
  }

  @Override
  public Payload encode(M value) {
    if (value == null) {
      throw new IllegalArgumentException("a " + typeName + " is needed, but the value is null");
    }
    return payload(value);
  }

  /**
   * Encodes a message as a payload.
   *
   * @param message any message
   * @return the bytes with their content type and type URL
   */
  public static Payload payload(Message message) {
    return Payload.newBuilder()
        .setContentType(PROTOBUF)
        .setTypeUrl(message.getDescriptorForType().getFullName())
        .setData(message.toByteString())
        .build();
  }

  /**
   * Returns whether a payload contains a protobuf message.
   *
   * @param payload the payload
   * @return false for JSON, other bytes and no value
   */
  public static boolean isMessage(Payload payload) {
    return MediaType.bare(payload.getContentType()).equals(PROTOBUF);
  }

  @Override
  public M decode(Payload payload) {
    if (payload.getContentType().isEmpty()) {
      return prototype;
    }
    if (!isMessage(payload)) {
      throw new IllegalArgumentException(
          "a protobuf " + typeName + " is needed, but the content type is " + payload.getContentType());
    }
    String given = payload.getTypeUrl().substring(payload.getTypeUrl().lastIndexOf('/') + 1);
    if (!given.isEmpty() && !given.equals(typeName)) {
      throw new IllegalArgumentException("a " + typeName + " is needed, but the payload holds a " + given);
    }
    try {
      return parser.parseFrom(payload.getData());
    } catch (InvalidProtocolBufferException e) {
      throw new IllegalArgumentException("the bytes are not a " + typeName + ": " + e.getMessage(), e);
    }
  }

  /** Compares a payload with this message type. Returns empty if the payload would not be parsed as this type. */
  Optional<ProtoCompatibility> compatibility(Payload payload) {
    String given = payload.getTypeUrl().substring(payload.getTypeUrl().lastIndexOf('/') + 1);
    boolean parsed = isMessage(payload) && (given.isEmpty() || given.equals(typeName));
    return parsed ? Optional.of(new ProtoCompatibility(prototype.getDescriptorForType(), payload.getData())) : Optional.empty();
  }

  /** Returns the file that declares the message type. */
  FileDescriptor file() {
    return prototype.getDescriptorForType().getFile();
  }

  /**
   * Returns {@code next} with the unknown fields of {@code before} added. This is needed if an
   * action builds its new state from scratch, because only {@code toBuilder()} keeps unknown
   * fields.
   */
  static Message mergeUnknownFields(Message before, Message next) {
    Message.Builder changed = null;
    if (!before.getUnknownFields().asMap().isEmpty() && next.getUnknownFields().asMap().isEmpty()) {
      changed = next.toBuilder().setUnknownFields(before.getUnknownFields());
    }
    for (Map.Entry<FieldDescriptor, Object> field : before.getAllFields().entrySet()) {
      FieldDescriptor name = field.getKey();
      if (name.isRepeated() || !(field.getValue() instanceof Message inner) || !next.hasField(name)) {
        continue;
      }
      Message left = (Message) next.getField(name);
      Message carried = mergeUnknownFields(inner, left);
      if (carried != left) {
        changed = (changed == null ? next.toBuilder() : changed).setField(name, carried);
      }
    }
    return changed == null ? next : changed.build();
  }

  @Override
  public String typeName() {
    return typeName;
  }

  @Override
  public boolean mutable() {
    return false;
  }
}
