package io.callboard.spring.tests;

import static org.assertj.core.api.Assertions.assertThat;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** Compares the guide with the tested code and the configuration metadata. */
class GuideTest {
  private static final Path GUIDE = Path.of("../README.md");

  @Test
  void everyCodeBlockIsPartOfThisModule() throws IOException {
    StringBuilder sources = new StringBuilder(Files.readString(Path.of("pom.xml")));
    try (var files = Files.walk(Path.of("src"))) {
      for (Path file : files.filter(Files::isRegularFile).toList()) {
        sources.append(Files.readString(file));
      }
    }
    String code = sources.toString().replaceAll("\\s", "");
    var blocks = Pattern.compile("(?s)```(?:java|xml)\n(.*?)```").matcher(Files.readString(GUIDE)).results();
    assertThat(blocks.map(block -> block.group(1))).isNotEmpty().allMatch(block -> code.contains(block.replaceAll("\\s", "")));
  }

  @Test
  void everyPropertyHasADescriptionAndIsInTheGuide() throws IOException {
    JsonNode metadata = new ObjectMapper().readTree(Path.of("../target/classes/META-INF/spring-configuration-metadata.json").toFile());
    assertThat(metadata.get("properties").findValuesAsText("name")).contains("callboard.server", "callboard.host.drain-timeout");
    for (JsonNode property : metadata.get("properties")) {
      assertThat(property.has("description")).as(property.toString()).isTrue();
      assertThat(Files.readString(GUIDE)).contains("`" + property.get("name").asText());
    }
  }
}
