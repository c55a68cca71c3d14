package io.callboard.sdk.internal;

import java.io.IOException;
import java.io.InputStream;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.zip.CRC32;

/** Computes the label with which a node notices the deploy of a host that has no version. */
public final class BuildLabel {
  private BuildLabel() {}

  /** Adds a hash of the class files that define the workflow functions, if they can be read. */
  public static Map<String, String> addTo(Map<String, String> labels, List<Class<?>> functions) {
    CRC32 hash = new CRC32();
    for (Class<?> function : functions) {
      // A lambda has no class file of its own.
      Class<?> source = function.isHidden() ? function.getNestHost() : function;
      try (InputStream file = source.getResourceAsStream("/" + source.getName().replace('.', '/') + ".class")) {
        hash.update(file == null ? new byte[0] : file.readAllBytes());
      } catch (IOException e) {
        return labels;
      }
    }
    Map<String, String> all = new HashMap<>(labels);
    if (hash.getValue() != 0) {
      all.putIfAbsent("callboard.build", Long.toHexString(hash.getValue()));
    }
    return all;
  }
}
