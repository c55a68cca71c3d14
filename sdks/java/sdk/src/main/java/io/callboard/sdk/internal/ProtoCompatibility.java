package io.callboard.sdk.internal;

import com.google.protobuf.ByteString;
import com.google.protobuf.CodedInputStream;
import com.google.protobuf.Descriptors.Descriptor;
import com.google.protobuf.Descriptors.FieldDescriptor;
import com.google.protobuf.Descriptors.OneofDescriptor;
import com.google.protobuf.UnknownFieldSet;
import com.google.protobuf.WireFormat;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;

/**
 * Checks that stored protobuf bytes match a message type. A parser silently skips or truncates a
 * value that does not fit its field. Without this check, a state from another schema could be read
 * with wrong values, and then be stored that way.
 */
final class ProtoCompatibility {
  /** The maximum nesting depth, which matches the limit of the protobuf parser. */
  private static final int DEPTH_MAX = 100;

  /** A stored value: a Long for a varint, a ByteString, or an UnknownFieldSet for a group. */
  private record Stored(int wireType, Object data) {}

  /** Descriptions of the values that a parser would drop or change, each with its path. */
  private final List<String> conflicts = new ArrayList<>();
  /**
   * Descriptions of the fields that were probably renumbered. Such a field is stored under an
   * unknown number, while a declared field of the same wire type has no value.
   */
  private final List<String> moved = new ArrayList<>();

  private final List<String> unknown = new ArrayList<>();

  ProtoCompatibility(Descriptor type, ByteString data) {
    message(type, data, "state", 0);
  }

  /** Returns why the parsed message may differ from the stored one, or empty if the bytes are compatible. */
  Optional<String> problem() {
    return Stream.concat(conflicts.stream(), moved.stream()).findFirst();
  }

  /** Returns the stored fields whose number is neither declared nor reserved. */
  List<String> unknown() {
    return unknown;
  }

  private void message(Descriptor type, Object data, String path, int depth) {
    if (depth > DEPTH_MAX) {
      conflicts.add(path + " is nested more than " + DEPTH_MAX + " deep");
      return;
    }
    UnknownFieldSet stored;
    try {
      stored = data instanceof ByteString bytes ? UnknownFieldSet.parseFrom(bytes) : (UnknownFieldSet) data;
    } catch (IOException e) {
      conflicts.add(path + " is not stored as a message");
      return;
    }
    for (Map.Entry<Integer, UnknownFieldSet.Field> entry : stored.asMap().entrySet()) {
      int number = entry.getKey();
      FieldDescriptor field = type.findFieldByNumber(number);
      if (field != null) {
        field(field, values(entry.getValue()), path + "." + field.getName(), depth);
      } else if (!type.isReservedNumber(number) && !type.isExtensionNumber(number)) {
        undeclared(type, stored, number, path);
      }
    }
    for (OneofDescriptor oneof : type.getOneofs()) {
      List<String> names =
          oneof.getFields().stream().filter(field -> stored.hasField(field.getNumber())).map(FieldDescriptor::getName).toList();
      if (names.size() > 1) {
        conflicts.add(path + " has " + String.join(" and ", names) + ", which share a oneof");
      }
    }
  }

  private void undeclared(Descriptor type, UnknownFieldSet stored, int number, String path) {
    unknown.add("field " + number + " of " + path);
    int wireType = values(stored.getField(number)).get(0).wireType();
    type.getFields().stream()
        .filter(field -> !stored.hasField(field.getNumber()) && accepts(field, wireType))
        .findFirst()
        .ifPresent(
            field ->
                moved.add(
                    path + " has a field " + number + ", which is neither declared nor reserved;"
                        + " if it was renumbered, it may be " + field.getName()
                        + " now (if it was removed, add `reserved " + number + ";`)"));
  }

  private void field(FieldDescriptor field, List<Stored> values, String path, int depth) {
    if (values.size() > 1 && !field.isRepeated()) {
      conflicts.add(path + " is stored as a list, but the field is not repeated");
      return;
    }
    for (Stored value : values) {
      if (!accepts(field, value.wireType())) {
        conflicts.add(path + " is stored with another type");
        return;
      }
      if (field.getJavaType() == FieldDescriptor.JavaType.MESSAGE) {
        message(field.getMessageType(), value.data(), path, depth + 1);
      } else if (!holds(field, value)) {
        conflicts.add(path + " has a stored value that its type cannot hold");
        return;
      }
    }
  }

  private static List<Stored> values(UnknownFieldSet.Field field) {
    List<Stored> values = new ArrayList<>();
    field.getVarintList().forEach(one -> values.add(new Stored(WireFormat.WIRETYPE_VARINT, one)));
    field.getFixed32List().forEach(one -> values.add(new Stored(WireFormat.WIRETYPE_FIXED32, one)));
    field.getFixed64List().forEach(one -> values.add(new Stored(WireFormat.WIRETYPE_FIXED64, one)));
    field.getLengthDelimitedList().forEach(one -> values.add(new Stored(WireFormat.WIRETYPE_LENGTH_DELIMITED, one)));
    field.getGroupList().forEach(one -> values.add(new Stored(WireFormat.WIRETYPE_START_GROUP, one)));
    return values;
  }

  private static boolean accepts(FieldDescriptor field, int wireType) {
    return wireType == field.getLiteType().getWireType() || wireType == WireFormat.WIRETYPE_LENGTH_DELIMITED && field.isPackable();
  }

  /** Returns whether a scalar field can represent a stored value, or every value of a packed list. */
  private static boolean holds(FieldDescriptor field, Stored value) {
    if (!(value.data() instanceof ByteString bytes)) {
      return value.wireType() != WireFormat.WIRETYPE_VARINT || isInRange(field, (Long) value.data());
    }
    return switch (field.getLiteType().getWireType()) {
      case WireFormat.WIRETYPE_VARINT -> holdsVarints(field, bytes.newCodedInput());
      case WireFormat.WIRETYPE_FIXED32 -> bytes.size() % Integer.BYTES == 0;
      case WireFormat.WIRETYPE_FIXED64 -> bytes.size() % Long.BYTES == 0;
      default -> field.getType() != FieldDescriptor.Type.STRING || bytes.isValidUtf8();
    };
  }

  private static boolean holdsVarints(FieldDescriptor field, CodedInputStream packed) {
    try {
      while (!packed.isAtEnd()) {
        if (!isInRange(field, packed.readRawVarint64())) {
          return false;
        }
      }
      return true;
    } catch (IOException e) {
      return false;
    }
  }

  private static boolean isInRange(FieldDescriptor field, long number) {
    return switch (field.getType()) {
      case BOOL -> number == 0 || number == 1;
      case UINT32, SINT32 -> number >>> Integer.SIZE == 0;
      case INT32 -> number == (int) number;
      case ENUM ->
          number == (int) number
              && (!field.legacyEnumFieldTreatedAsClosed() || field.getEnumType().findValueByNumber((int) number) != null);
      default -> true;
    };
  }
}
