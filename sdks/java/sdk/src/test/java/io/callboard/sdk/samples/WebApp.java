package io.callboard.sdk.samples;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.Client;
import io.callboard.sdk.Host;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.concurrent.Executors;

/** The README's sample of a host, a client and a web server in one process. The argument is the HTTP port. */
public final class WebApp {
  private WebApp() {}

  public static void main(String[] arguments) throws Exception {
    Host host = Host.builder().actor(Counter.COUNTER).start().awaitReady(Duration.ofSeconds(60));
    Client client = Client.connect();

    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(arguments[0])), 0);
    server.setExecutor(Executors.newCachedThreadPool());
    server.createContext("/ready", exchange -> respond(exchange, host.health().connected() ? 200 : 503, ""));
    server.createContext("/add", exchange -> add(client, exchange));
    server.start();
    // On SIGTERM, running requests get 5 seconds to finish. The host keeps running turns until this hook returns.
    Runtime.getRuntime().addShutdownHook(new Thread(() -> server.stop(5)));
    System.out.println("listening on port " + server.getAddress().getPort());

    host.awaitShutdown();
    client.close();
  }

  private static void add(Client client, HttpExchange exchange) throws IOException {
    try {
      long amount = Long.parseLong(new String(exchange.getRequestBody().readAllBytes(), StandardCharsets.UTF_8));
      Counter.Total total = client.call(ActorId.of("Counter", "web"), Counter.ADD, new Counter.Add(amount));
      respond(exchange, 200, String.valueOf(total.total()));
    } catch (NumberFormatException e) {
      respond(exchange, 400, "the body must be an integer");
    } catch (CallException e) {
      respond(exchange, 503, e.reason());
    }
  }

  private static void respond(HttpExchange exchange, int status, String text) throws IOException {
    try (exchange) {
      byte[] body = (text + "\n").getBytes(StandardCharsets.UTF_8);
      exchange.sendResponseHeaders(status, body.length);
      exchange.getResponseBody().write(body);
    }
  }
}
