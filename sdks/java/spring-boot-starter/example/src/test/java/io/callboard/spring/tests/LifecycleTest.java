package io.callboard.spring.tests;

import static org.assertj.core.api.Assertions.assertThat;
import static org.awaitility.Awaitility.await;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.Client;
import io.callboard.sdk.Codecs;
import io.callboard.sdk.Host;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.Kind;
import io.callboard.spring.CallboardHost;
import io.callboard.spring.HostStartException;
import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.function.Supplier;
import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.SmartLifecycle;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** Tests startup and shutdown. */
class LifecycleTest {
  private static final Action<Long, Long> ECHO = Action.json("echo", Long.class, Long.class);
  private static final ActorId ID = ActorId.of("Echo", "a");

  private static JsonActor.Builder<Long> echo() {
    return JsonActor.define("Echo", Long.class).initial(() -> 0L).action(ECHO, (context, number) -> context.reply(number));
  }

  @EnableAutoConfiguration
  static class Worker {
    @Bean
    JsonActor<Long> actor() {
      return echo().build();
    }

    public static void main(String[] arguments) {
      SpringApplication.run(Worker.class, arguments);
      System.out.println("main returns");
    }
  }

  @RestController
  @EnableAutoConfiguration
  static class Slow {
    static final Action<Void, Long> QUERY = Action.json("query", Void.class, Long.class);

    final CountDownLatch entered = new CountDownLatch(2);
    final CountDownLatch requestGate = new CountDownLatch(1);
    final CountDownLatch turnGate = new CountDownLatch(1);
    private final Client client;

    Slow(Client client) {
      this.client = client;
    }

    @Bean
    JsonActor<Long> actor(JdbcTemplate database) {
      return echo().action(QUERY, (context, none) -> {
        entered.countDown();
        turnGate.await();
        long stored = client.getState(ID, Codecs.json(Long.class)).stream().count();
        return context.reply(stored + database.queryForObject("select 41", Long.class));
      }).build();
    }

    @GetMapping("/slow")
    long slow() throws InterruptedException {
      entered.countDown();
      requestGate.await();
      return client.call(ID, ECHO, 7L);
    }
  }

  @Test
  void shutdownFinishesRequestsThenTurnsAndThenClosesTheirBeans() throws Exception {
    try (Node node = new Node(); var app = node.application(Slow.class).run(); var outside = Client.builder().server(node.address).build()) {
      Slow slow = app.getBean(Slow.class);
      CallboardHost host = app.getBean(CallboardHost.class);
      SmartLifecycle webServer = app.getBean("webServerGracefulShutdown", SmartLifecycle.class);
      assertThat(host.getPhase()).isLessThan(app.getBean("webServerStartStop", SmartLifecycle.class).getPhase());
      var request = inThread(() -> Node.request(app, "GET", "/slow").body());
      var turn = inThread(() -> outside.call(ActorId.of("Echo", "b"), Slow.QUERY, null));
      slow.entered.await();
      var closed = inThread(() -> SpringApplication.exit(app));
      await().atMost(Node.TIMEOUT).until(() -> !webServer.isRunning());
      slow.requestGate.countDown();
      assertThat(request.get()).isEqualTo("7");
      await().atMost(Node.TIMEOUT).until(() -> !host.health().connected());
      slow.turnGate.countDown();
      assertThat(turn.get()).isEqualTo(42);
      assertThat(closed.get()).isZero();
    }
  }

  @Test
  void aWorkerWithoutWebLibrariesReadsTheEnvironmentAndOutlivesMain() throws Exception {
    try (Node node = new Node(); var client = Client.builder().server(node.address).build()) {
      Process worker = startWorker(node);
      try {
        assertThat(worker.inputReader().lines().anyMatch("main returns"::equals)).isTrue();
        for (long number = 0; number < 20; number++) {
          assertThat(client.call(ID, ECHO, number)).isEqualTo(number);
        }
        assertThat(client.hosts().toString()).contains("=v7", "credits=33");
      } finally {
        worker.destroy();
      }
      assertThat(worker.waitFor()).isEqualTo(143);
    }
  }

  @Test
  void aRejectedRegistrationFailsStartupWithAReport() throws Exception {
    var conflicting = Host.builder().actor(echo().kind(Kind.NAMED).build()).drainOnSignal(false);
    try (Node node = new Node(); Host other = conflicting.server(node.address).start()) {
      other.awaitReady(Node.TIMEOUT);
      Process worker = startWorker(node);
      try {
        String output = String.join("\n", worker.inputReader().lines().takeWhile(line -> !line.equals("main returns")).toList());
        assertThat(output).contains("APPLICATION FAILED TO START", "The Callboard node rejected this host", "INCOMPATIBLE_TYPE");
        assertThat(worker.waitFor()).isOne();
      } finally {
        worker.destroy();
      }
    }
  }

  @Test
  void aStoppedNodeFailsStartupUnlessTheTimeoutIsZero() throws Exception {
    Node node = new Node();
    node.close();
    var context = node.context().withBean(JsonActor.class, () -> echo().build());
    context.withPropertyValues("callboard.host.startup-timeout=200ms")
        .run(app -> assertThat(app).getFailure().cause().isInstanceOf(HostStartException.class).hasMessageContaining("within 200 ms"));
    context.withPropertyValues("callboard.host.startup-timeout=0")
        .run(app -> assertThat(app.getBean(CallboardHost.class).health().connected()).isFalse());
  }

  private static Process startWorker(Node node) throws IOException {
    List<String> classPath = new ArrayList<>(List.of(System.getProperty("java.class.path").split(":")));
    classPath.removeIf(entry -> entry.matches(".*/(spring|tomcat)[^/]*(web|servlet|http|tomcat|embed|actuator|health|micrometer)[^/]*jar"));
    String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
    var command = new ProcessBuilder(java, "-XX:TieredStopAtLevel=1", "-cp", String.join(":", classPath), Worker.class.getName());
    // These are the values that env files leave behind.
    command.environment().put("CALLBOARD_SERVER", "\"" + node.address + "," + node.address + "\"\r");
    command.environment().putAll(Map.of("CALLBOARD_TOKEN", "", "CALLBOARD_CERT_KEY", " ", "CALLBOARD_HOST_VERSION", "'v7'"));
    command.environment().putAll(Map.of("CALLBOARD_HOST_CONCURRENCY", "'33'", "CALLBOARD_HOST_DRAIN_SECONDS", "3600"));
    return command.redirectErrorStream(true).start();
  }

  private static <T> CompletableFuture<T> inThread(Supplier<T> work) {
    return CompletableFuture.supplyAsync(work, task -> new Thread(task).start());
  }
}
