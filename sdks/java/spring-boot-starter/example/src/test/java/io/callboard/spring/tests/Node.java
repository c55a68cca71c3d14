package io.callboard.spring.tests;

import com.fasterxml.jackson.databind.ObjectMapper;
import io.callboard.spring.CallboardAutoConfiguration;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import org.springframework.boot.autoconfigure.AutoConfigurations;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.ConfigurableApplicationContext;

/** A real node, and helpers to run applications against it. */
final class Node implements AutoCloseable {
  static final Duration TIMEOUT = Duration.ofMinutes(2);

  final String address;
  private final Process process;

  Node() throws IOException {
    String binary = System.getenv().getOrDefault("CALLBOARD", "callboard");
    // The node runs cat, so that it exits when this process closes the pipe or dies.
    var command = new ProcessBuilder(binary, "-q", "-o", "jsonl", "dev", "--ephemeral", "--port", "0", "--admin-port", "0", "--", "cat");
    command.environment().keySet().removeIf(name -> name.startsWith("CALLBOARD_") || name.startsWith("OTEL_"));
    process = command.redirectError(ProcessBuilder.Redirect.INHERIT).start();
    address = new ObjectMapper().readTree(process.inputReader().readLine()).get("address").asText();
  }

  SpringApplicationBuilder application(Class<?>... sources) {
    return new SpringApplicationBuilder(sources)
        .properties("callboard.server=" + address, "server.address=127.0.0.1", "server.port=0")
        .properties("spring.main.banner-mode=off", "logging.level.root=warn");
  }

  ApplicationContextRunner context() {
    return new ApplicationContextRunner()
        .withConfiguration(AutoConfigurations.of(CallboardAutoConfiguration.class))
        .withPropertyValues("callboard.server=" + address);
  }

  static HttpResponse<String> request(ConfigurableApplicationContext application, String method, String path) {
    URI uri = URI.create("http://127.0.0.1:" + application.getEnvironment().getProperty("local.server.port") + path);
    HttpRequest request = HttpRequest.newBuilder(uri).method(method, HttpRequest.BodyPublishers.noBody()).timeout(TIMEOUT).build();
    return HttpClient.newHttpClient().sendAsync(request, HttpResponse.BodyHandlers.ofString()).join();
  }

  @Override
  public void close() {
    process.destroy();
    process.onExit().join();
  }
}
