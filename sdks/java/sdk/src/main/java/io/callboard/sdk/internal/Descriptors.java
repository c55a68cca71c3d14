package io.callboard.sdk.internal;

import com.google.protobuf.ByteString;
import com.google.protobuf.DescriptorProtos.FileDescriptorSet;
import com.google.protobuf.Descriptors.FileDescriptor;
import java.util.Collection;
import java.util.LinkedHashSet;
import java.util.Set;

/** Builds the descriptor set that a host registers. */
final class Descriptors {
  private Descriptors() {}

  /**
   * Serializes the files and their transitive imports in dependency order. Returns empty bytes if there are no files.
   */
  static ByteString set(Collection<FileDescriptor> files) {
    Set<FileDescriptor> ordered = new LinkedHashSet<>();
    files.forEach(file -> add(file, ordered));
    if (ordered.isEmpty()) {
      return ByteString.EMPTY;
    }
    FileDescriptorSet.Builder set = FileDescriptorSet.newBuilder();
    ordered.forEach(file -> set.addFile(file.toProto()));
    return set.build().toByteString();
  }

  private static void add(FileDescriptor file, Set<FileDescriptor> ordered) {
    if (!ordered.contains(file)) {
      file.getDependencies().forEach(dependency -> add(dependency, ordered));
      ordered.add(file);
    }
  }
}
