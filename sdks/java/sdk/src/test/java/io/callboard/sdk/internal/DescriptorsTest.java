package io.callboard.sdk.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.api.AnnotationsProto;
import com.google.protobuf.DescriptorProtos.FileDescriptorSet;
import io.callboard.matrix.routes.Routes;
import io.callboard.matrix.streams.Streamed;
import io.callboard.matrix.streams.Streams;
import io.callboard.sdk.ActorDefinition;
import io.callboard.sdk.ActorSettings;
import io.callboard.sdk.Codecs;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** Tests that the registration has the descriptors that a node needs to serve a type's proto service. */
class DescriptorsTest {
  @Test
  void customOptionsAreRegistered() throws Exception {
    var files = FileDescriptorSet.parseFrom(Descriptors.set(List.of(Streams.getDescriptor()))).getFileList();
    var tail = files.getLast().getService(0).getMethod(1);
    assertTrue(tail.getOptions().getUnknownFields().hasField(Streamed.ROUTE_FIELD_NUMBER));
    var key = files.get(files.size() - 2).getMessageType(0).getField(0);
    assertEquals(1, key.getOptions().getUnknownFields().asMap().size(), "actor_id");
  }

  @Test
  void httpRulesAreRegistered() throws Exception {
    var files = FileDescriptorSet.parseFrom(Descriptors.set(List.of(Routes.getDescriptor()))).getFileList();
    var method = files.getLast().getService(0).getMethod(0);
    assertTrue(method.getOptions().getUnknownFields().hasField(AnnotationsProto.HTTP_FIELD_NUMBER));
  }

  @Test
  void commentsAreRegistered() {
    var type = ActorDefinition.builder("T", Codecs.json(String.class)).comments("a.T", "One.", "a.T.Add", "Two.").build();
    assertEquals(Map.of("a.T", "One.", "a.T.Add", "Two."), Wire.definition(type, ActorSettings.NONE).getCommentsMap());
  }
}
