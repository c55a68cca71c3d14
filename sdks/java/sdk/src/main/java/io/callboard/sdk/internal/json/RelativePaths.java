package io.callboard.sdk.internal.json;

import com.fasterxml.jackson.core.JsonGenerator;
import com.fasterxml.jackson.databind.SerializerProvider;
import com.fasterxml.jackson.databind.ext.NioPathSerializer;
import java.io.IOException;
import java.nio.file.Path;

/** Writes a relative path as plain text. Jackson writes a URI, which would include the host's working directory. */
final class RelativePaths extends NioPathSerializer {
  private static final long serialVersionUID = 1L;

  @Override
  public void serialize(Path path, JsonGenerator generator, SerializerProvider provider) throws IOException {
    if (path.isAbsolute()) {
      super.serialize(path, generator, provider);
    } else {
      generator.writeString(path.toString());
    }
  }
}
