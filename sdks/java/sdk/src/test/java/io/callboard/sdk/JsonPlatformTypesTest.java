package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** Tests the classes of the JDK whose default JSON form lacks a part of the value. */
class JsonPlatformTypesTest {
  record Download(Path file) {}

  record Rule(Pattern pattern) {}

  @Test
  void aPathStaysRelativeOrAbsolute() {
    Codec<Download> codec = Codecs.json(Download.class);
    for (String path : new String[] {"in/a b.csv", "../a", "", "/archive/a:1.csv"}) {
      Download download = new Download(Path.of(path));
      assertEquals(download, codec.decode(codec.encode(download)));
    }
  }

  @Test
  void aRelativePathThatReadsAsAUriIsRejected() {
    Download download = new Download(Path.of("file:/a.csv"));
    String message = assertThrows(IllegalArgumentException.class, () -> Codecs.json(Download.class).encode(download)).getMessage();
    assertTrue(message.contains("file") && message.contains("would be decoded as /a.csv"), message);
  }

  @Test
  void aPatternKeepsOnlyTheFlagsInItsExpression() {
    Codec<Rule> codec = Codecs.json(Rule.class);
    assertTrue(codec.decode(codec.encode(new Rule(Pattern.compile("(?i)vip")))).pattern().matcher("VIP").matches());
    Rule flagged = new Rule(Pattern.compile("vip", Pattern.CASE_INSENSITIVE));
    String message = assertThrows(IllegalArgumentException.class, () -> codec.encode(flagged)).getMessage();
    assertTrue(message.contains("would lose its flags"), message);
  }
}
