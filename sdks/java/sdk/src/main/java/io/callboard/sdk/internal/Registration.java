package io.callboard.sdk.internal;

import com.google.protobuf.Descriptors.FileDescriptor;
import io.callboard.host.v1.Register;
import io.callboard.sdk.ActorDefinition;
import io.callboard.sdk.CallHistory;
import io.callboard.sdk.Codec;
import io.callboard.sdk.Signal;
import io.callboard.sdk.StreamType;
import io.callboard.sdk.Tool;
import io.callboard.sdk.WorkflowType;
import io.callboard.sdk.internal.json.JsonCodec;
import io.callboard.sdk.internal.json.JsonSchemas.Use;
import io.callboard.type.v1.ActionDefinition;
import io.callboard.type.v1.ActorTypeDefinition;
import io.callboard.type.v1.ToolOptions;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** Builds the message with which a host registers its types, including proto descriptors and JSON schemas. */
public final class Registration {
  /**
   * The maximum total size of the JSON schemas. A node applies this limit to each type. The host
   * applies it to all types together, which also keeps the Register message small enough to send.
   */
  private static final int SCHEMA_BYTES_MAX = 1024 * 1024;

  private final List<FileDescriptor> files = new ArrayList<>();
  private int schemaBytes;

  private Registration() {}

  /**
   * Builds the message. It inspects the user's classes, so it must not run on the event loop.
   *
   * @param system the system that the types belong to
   * @param engines the actor types
   * @param workflows the workflows
   * @param streams the stream types
   * @return the message, without a register id
   */
  public static Register of(
      String system, Collection<TurnEngine<?, ?>> engines, Collection<WorkflowType<?, ?>> workflows, Collection<StreamType<?>> streams) {
    Registration registration = new Registration();
    Register.Builder register = Register.newBuilder().setSystem(system);
    engines.forEach(engine -> register.addTypes(registration.type(engine)));
    workflows.forEach(workflow -> register.addTypes(registration.type(workflow)));
    streams.forEach(stream -> register.addTypesBuilder().setName(stream.name()).getStreamBuilder().setRetentionMs(stream.retention().toMillis()));
    return register.setDescriptorSet(Descriptors.set(registration.files)).build();
  }

  private ActorTypeDefinition.Builder type(TurnEngine<?, ?> engine) {
    ActorDefinition<?, ?> type = engine.definition();
    ActorTypeDefinition.Builder out = Wire.definition(type, engine.settings()).toBuilder();
    type.file().ifPresent(files::add);
    addFile(type.state());
    out.setStateJsonSchema(schema(type.state(), Use.STATE));
    Map<String, Tool> tools = engine.settings().tools();
    for (ActionDefinition.Builder sent : out.getActionsBuilderList()) {
      var action = type.binding(sent.getName()).action();
      addFile(action.input());
      addFile(action.output());
      sent.setInputJsonSchema(schema(action.input(), Use.ARGUMENT));
      sent.setOutputJsonSchema(schema(action.output(), Use.REPLY));
      tool(tools.get(sent.getName())).ifPresent(sent::setTool);
    }
    out.getQueriesBuilderList().forEach(query -> tool(tools.get(query.getName())).ifPresent(query::setTool));
    addCallHistory(out, engine.settings().callHistory());
    return out;
  }

  private ActorTypeDefinition.Builder type(WorkflowType<?, ?> type) {
    ActorTypeDefinition.Builder out = ActorTypeDefinition.newBuilder().setName(type.name());
    if (type.service() != null) {
      out.setService(type.service().getFullName()).putAllComments(type.comments());
      files.add(type.service().getFile());
    }
    addFile(type.input());
    addFile(type.result());
    var workflow = out.getWorkflowBuilder().setRetentionMs(type.retention().toMillis());
    workflow.setInputType(type.input().typeName()).setInputJsonSchema(schema(type.input(), Use.ARGUMENT));
    workflow.setOutputType(type.result().typeName()).setOutputJsonSchema(schema(type.result(), Use.REPLY));
    for (Signal<?> signal : type.signals()) {
      Codec<?> codec = signal.codec();
      addFile(codec);
      workflow.addSignalsBuilder().setName(signal.name()).setInputType(codec.typeName()).setInputJsonSchema(schema(codec, Use.ARGUMENT));
    }
    tool(type.tool()).ifPresent(workflow::setTool);
    addCallHistory(out, type.callHistory());
    return out;
  }

  private static Optional<ToolOptions> tool(Tool tool) {
    return Optional.ofNullable(tool).map(it -> ToolOptions.newBuilder().setName(it.name()).setDescription(it.description()).setKey(it.key()).build());
  }

  private static void addCallHistory(ActorTypeDefinition.Builder out, CallHistory calls) {
    if (calls != null) {
      out.getCallHistoryBuilder().setMaxAgeMs(calls.maxAge().toMillis()).setPayloads(calls.payloads());
    }
  }

  /** Adds the codec's proto file. The node rejects a type that refers to a message without its descriptor. */
  private void addFile(Codec<?> codec) {
    if (codec instanceof ProtobufCodec<?> messages) {
      files.add(messages.file());
    }
  }

  private String schema(Codec<?> codec, Use use) {
    String schema = codec instanceof JsonCodec<?> json ? json.schema(use) : "";
    int bytes = schema.getBytes(StandardCharsets.UTF_8).length;
    if (schemaBytes + bytes > SCHEMA_BYTES_MAX) {
      return "";
    }
    schemaBytes += bytes;
    return schema;
  }
}
