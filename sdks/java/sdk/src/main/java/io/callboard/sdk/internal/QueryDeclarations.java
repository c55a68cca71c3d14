package io.callboard.sdk.internal;

import com.google.protobuf.ByteString;
import com.google.protobuf.DescriptorProtos.FileDescriptorSet;
import com.google.protobuf.DescriptorProtos.ServiceDescriptorProto;
import com.google.protobuf.ExtensionRegistry;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.protobuf.UnknownFieldSet;
import io.callboard.host.v1.Register;
import io.callboard.options.v1.ActorOptions;
import io.callboard.options.v1.Options;
import io.callboard.sdk.ActorSettings;
import io.callboard.sdk.LogSettings;
import io.callboard.sdk.QuerySettings;
import io.callboard.sdk.Source;
import io.callboard.type.v1.ActorTypeDefinition;
import java.util.ArrayList;
import java.util.List;

/** The indexes, queries, sources and log settings in a registration. The node validates them. */
final class QueryDeclarations {
  // The SDK has no classes for Spawn's options, so it finds them by their field numbers.
  private static final int SPAWN_VIEW = 4890127;
  private static final int SPAWN_ACTOR = 4890128;
  private static final int SPAWN_SUBJECTS = 8;

  private QueryDeclarations() {}

  static void add(ActorTypeDefinition.Builder out, ActorSettings settings) {
    QuerySettings declared = settings.queries();
    declared.indexes().forEach(index -> out.addIndexesBuilder().setName(index.name()).setFields(index.fields()));
    declared.queries().forEach(one -> out.addQueriesBuilder().setName(one.query().name()).setSql(one.sql()));
    for (Source source : declared.sources()) {
      out.addSourcesBuilder()
          .setType(source.type())
          .setAction(source.action())
          .setKey(source.key())
          .addAllFields(source.fields())
          .addAllSourceActions(source.sourceActions())
          .setStateOnly(source.stateOnly());
    }
    LogSettings log = settings.log();
    if (log != null) {
      out.getLogBuilder().setMaxEntries(log.maxEntries()).setMaxAgeMs(log.maxAge().toMillis()).setInternal(log.internal());
    }
  }

  /** Returns the names of the types that have declarations, in their definitions or in their proto options. */
  static List<String> declaringTypes(Register register) {
    List<String> services = services(register.getDescriptorSet(), QueryDeclarations::hasDeclarations);
    return register.getTypesList().stream()
        .filter(type -> type.getIndexesCount() + type.getQueriesCount() + type.getSourcesCount() > 0
            || type.hasLog()
            || services.contains(type.getService()))
        .map(ActorTypeDefinition::getName)
        .toList();
  }

  /** A condition on a service's options. */
  interface ServiceTest {
    boolean test(ServiceDescriptorProto service) throws InvalidProtocolBufferException;
  }

  /** Returns the full names of the services that meet a condition. */
  static List<String> services(ByteString descriptors, ServiceTest condition) {
    ExtensionRegistry extensions = ExtensionRegistry.newInstance();
    Options.registerAllExtensions(extensions);
    List<String> names = new ArrayList<>();
    try {
      for (var file : FileDescriptorSet.parseFrom(descriptors, extensions).getFileList()) {
        for (ServiceDescriptorProto service : file.getServiceList()) {
          if (condition.test(service)) {
            names.add(file.getPackage().isEmpty() ? service.getName() : file.getPackage() + "." + service.getName());
          }
        }
      }
    } catch (InvalidProtocolBufferException e) {
      throw new IllegalStateException("failed to parse descriptors that the host has encoded", e);
    }
    return names;
  }

  private static boolean hasDeclarations(ServiceDescriptorProto service) throws InvalidProtocolBufferException {
    ActorOptions actor = service.getOptions().getExtension(Options.actor);
    List<ByteString> spawn = service.getOptions().getUnknownFields().getField(SPAWN_ACTOR).getLengthDelimitedList();
    return actor.getIndexesCount() + actor.getSourcesCount() > 0
        || actor.hasLog()
        || UnknownFieldSet.parseFrom(ByteString.copyFrom(spawn)).hasField(SPAWN_SUBJECTS)
        || service.getMethodList().stream()
            .map(method -> method.getOptions())
            .anyMatch(options -> options.hasExtension(Options.query) || options.getUnknownFields().hasField(SPAWN_VIEW));
  }
}
