package io.callboard.conformance;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.Action;
import io.callboard.sdk.ActionStream;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.CallOptions;
import io.callboard.sdk.Channel;
import io.callboard.sdk.Client;
import io.callboard.sdk.Transport;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.math.BigInteger;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.EnumMap;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;

/** The client that tests/conformance.md describes. */
final class ClientProgram {
  private static final ObjectMapper MAPPER = new ObjectMapper();

  private final Map<Transport, Client> clients = new EnumMap<>(Transport.class);
  private final Map<Long, CompletableFuture<?>> calls = new HashMap<>();
  private final List<CompletableFuture<?>> printed = new ArrayList<>();

  private ClientProgram() {}

  static void run() throws Exception {
    ClientProgram program = new ClientProgram();
    BufferedReader input =
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
      if (!line.isBlank()) {
        program.handle(MAPPER.readTree(line));
      }
    }
    CompletableFuture.allOf(program.printed.toArray(CompletableFuture[]::new)).join();
    program.clients.values().forEach(Client::close);
  }

  /**
   * Loads the classes that a call needs, for the class data sharing archive. The call goes to a port that this process
   * opens and never responds on.
   */
  static void loadClasses() throws Exception {
    try (ServerSocket silent = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
        Client client = Client.builder().server("127.0.0.1:" + silent.getLocalPort()).timeout(Duration.ofMillis(300)).build()) {
      client.call(ActorId.of("T", "k"), Action.json("a", JsonNode.class, JsonNode.class), MAPPER.readTree("{}"));
    } catch (CallException unanswered) {
      print(0, null, unanswered);
    }
  }

  private void handle(JsonNode command) {
    long id = command.get("id").asLong();
    String op = command.get("op").asText();
    if (op.equals("cancel")) {
      calls.get(id).cancel(true);
      return;
    }
    CompletableFuture<?> call =
        switch (op) {
          case "invoke" -> invoke(command);
          case "stream" -> stream(id, command);
          case "send" -> send(command);
          case "publish" -> publish(command);
          case "subscribe" -> Subscriber.start(client(command), command, line -> print(id, line));
          default -> Tools.run(client(command), op, command);
        };
    calls.put(id, call);
    printed.add(call.handle((reply, error) -> print(id, reply, error)));
  }

  private Client client(JsonNode command) {
    Transport transport =
        command.path("transport").asText("stream").equals("unary") ? Transport.UNARY : Transport.STREAM;
    return clients.computeIfAbsent(transport, kind -> Client.builder().transport(kind).build());
  }

  /** Returns the argument of a command, with the shorthand fields {@code pad} and {@code whole} expanded. */
  private static JsonNode argument(JsonNode command) {
    JsonNode given = command.get("argument");
    if (!command.has("pad") && !command.has("whole")) {
      return given;
    }
    ObjectNode argument = given == null ? MAPPER.createObjectNode() : (ObjectNode) given;
    if (command.has("pad")) {
      argument.put("pad", "x".repeat(command.get("pad").asInt()));
    }
    if (command.has("whole")) {
      argument.put("whole", new BigInteger(command.get("whole").asText()));
    }
    return argument;
  }

  private CompletableFuture<JsonNode> invoke(JsonNode command) {
    JsonNode argument = argument(command);
    if (argument == null) {
      Action<Void, JsonNode> action = Action.json(command.get("action").asText(), Void.class, JsonNode.class);
      return client(command).callAsync(target(command), action, null, options(command));
    }
    return client(command).callAsync(target(command), action(command), argument, options(command));
  }

  private CompletableFuture<Void> stream(long id, JsonNode command) {
    ActionStream<JsonNode> messages = client(command).stream(target(command), action(command), argument(command), options(command));
    Runnable read =
        () -> {
          for (long left = command.path("take").asLong(Long.MAX_VALUE); left > 0 && messages.hasNext(); left--) {
            print(id, Collections.singletonMap("message", messages.next()));
          }
        };
    CompletableFuture<Void> ended = CompletableFuture.runAsync(read, task -> new Thread(task).start());
    ended.whenComplete((none, error) -> messages.close());
    return ended;
  }

  private CompletableFuture<Map<String, Object>> send(JsonNode command) {
    CallOptions options = options(command);
    if (command.hasNonNull("delay_ms")) {
      options = options.withDelay(Duration.ofMillis(command.get("delay_ms").asLong()));
    }
    if (command.hasNonNull("at_ms")) {
      options = options.withAt(Instant.ofEpochMilli(command.get("at_ms").asLong()));
    }
    return client(command)
        .tellAsync(target(command), action(command), command.get("argument"), options)
        .thenApply(
            accepted -> {
              Map<String, Object> facts = new LinkedHashMap<>();
              facts.put("request_id", accepted.requestId());
              facts.put("durable", accepted.durable());
              facts.put("schedule", accepted.schedule().orElse(null));
              return facts;
            });
  }

  private CompletableFuture<Map<String, Object>> publish(JsonNode command) {
    Channel<JsonNode> channel = Channel.json(command.get("channel").asText(), JsonNode.class);
    return client(command)
        .publishAsync(channel, command.get("message"), options(command))
        .thenApply(given -> Map.of("request_id", given.requestId(), "types", given.types()));
  }

  private static ActorId target(JsonNode command) {
    return ActorId.of(command.get("type").asText(), command.get("key").asText());
  }

  private static Action<JsonNode, JsonNode> action(JsonNode command) {
    return Action.json(command.get("action").asText(), JsonNode.class, JsonNode.class);
  }

  static Map<String, String> metadata(JsonNode command) {
    Map<String, String> metadata = new HashMap<>();
    command.path("metadata").properties().forEach(e -> metadata.put(e.getKey(), e.getValue().asText()));
    return metadata;
  }

  private static CallOptions options(JsonNode command) {
    CallOptions options =
        CallOptions.DEFAULT.withReplyMetadataListener(entries -> print(command.get("id").asLong(), Map.of("reply_metadata", entries)));
    if (command.hasNonNull("timeout_ms")) {
      options = options.withTimeout(Duration.ofMillis(command.get("timeout_ms").asLong()));
    }
    if (command.hasNonNull("idempotency_key")) {
      options = options.withIdempotencyKey(command.get("idempotency_key").asText());
    }
    return options.withMetadata(metadata(command));
  }

  private static Void print(long id, Object reply, Throwable error) {
    if (error == null) {
      return print(id, Collections.singletonMap("ok", reply));
    }
    return print(id, Map.of("error", describe(error instanceof CompletionException ? error.getCause() : error)));
  }

  /** Prints one JSON line. Synchronized so that lines from different threads do not interleave. */
  private static synchronized Void print(long id, Map<String, ?> facts) {
    Map<String, Object> line = new LinkedHashMap<>();
    line.put("id", id);
    line.putAll(facts);
    try {
      System.out.println(MAPPER.writeValueAsString(line));
    } catch (java.io.IOException e) {
      throw new java.io.UncheckedIOException(e);
    }
    return null;
  }

  private static Map<String, Object> describe(Throwable error) {
    if (error instanceof CallException call) {
      Map<String, Object> facts = new LinkedHashMap<>();
      facts.put("reason", call.reason());
      facts.put("code", call.code().number());
      facts.put("message", call.getMessage());
      facts.put("retry", call.retry().name());
      facts.put("from_actor", call.fromActor());
      facts.put("metadata", call.metadata());
      facts.put("reply_metadata", call.replyMetadata());
      return facts;
    }
    boolean cancelled = error instanceof CancellationException;
    return Map.of(
        "reason", cancelled ? "CANCELLED" : "INTERNAL",
        "code", cancelled ? 1 : 13,
        "message", String.valueOf(error),
        "retry", "NEVER",
        "from_actor", false,
        "metadata", Map.of());
  }
}
