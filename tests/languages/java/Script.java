import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.Action;
import io.callboard.sdk.ActorCall;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.Limit;
import io.callboard.sdk.RetryPolicy;
import io.callboard.sdk.Signal;
import io.callboard.sdk.StepContext;
import io.callboard.sdk.StepOptions;
import io.callboard.sdk.Tool;
import io.callboard.sdk.Workflow;
import io.callboard.sdk.WorkflowDefinition;
import io.callboard.sdk.WorkflowType;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;

/** The workflow of tests/workflows/README.md, which interprets its input as a program. */
record Script(Workflow<JsonNode> wf, String scope, Notes notes) {
  /** The state that the branches of one execution share. Only native threads need its lock. */
  static final class Notes {
    private static final AtomicLong EXECUTIONS = new AtomicLong();

    /** A random id would give every run the warning NATIVE_RANDOM. */
    final String execution = ProcessHandle.current().pid() + "-" + EXECUTIONS.incrementAndGet();
    private final ArrayNode entries = JSON.arrayNode();

    synchronized ArrayNode snapshot() {
      return JSON.arrayNode().addAll(entries);
    }

    synchronized JsonNode add(ObjectNode event) throws IOException {
      entries.addArray().add(event.get("name")).add(event.get("value"));
      append(event);
      return event.get("value");
    }
  }

  /** The host's own error class. */
  static final class Declined extends ActorError {
    private static final long serialVersionUID = 1L;
    final int amount;

    Declined(int amount) {
      super(ErrorCode.ABORTED, "DECLINED", "the payment was declined");
      this.amount = amount;
    }
  }

  static final String DIRECTORY = System.getenv("SCRIPT_DIRECTORY");
  static final WorkflowType<JsonNode, JsonNode> TYPE =
      WorkflowType.of("Script", JsonNode.class, JsonNode.class).withTool(Tool.of("Runs a program."));
  static final WorkflowDefinition<JsonNode, JsonNode> WORKFLOW = TYPE.define((wf, program) -> new Script(wf, "", new Notes()).run(program));
  private static final JsonNodeFactory JSON = JsonNodeFactory.instance;

  private JsonNode run(JsonNode program) throws Exception {
    ArrayNode results = JSON.arrayNode();
    for (JsonNode instruction : program) {
      results.add(instruction(instruction, instruction.path("name").asText()));
    }
    return results;
  }

  private JsonNode instruction(JsonNode it, String name) throws Exception {
    return switch (it.get("op").asText()) {
      case "step" -> step(it, name);
      case "sleep" -> it.has("until_ms")
          ? nothing(() -> wf.sleepUntil(name, Instant.ofEpochMilli(it.get("until_ms").asLong())))
          : nothing(() -> wf.sleep(name, duration(it, "ms")));
      case "now" -> JSON.numberNode(wf.now(name).toEpochMilli());
      case "signal" -> signal(it, Signal.of(name, JsonNode.class));
      case "sender" -> sender(wf.receive(Signal.of(name, JsonNode.class)));
      case "end_stream" -> nothing(() -> wf.endStream(name, Writer.TOKENS, it.get("key").asText(), it.path("error").textValue()));
      case "call" -> wf.call(name, call(it, "action"), it.has("undo") ? reply -> it.get("undo").asText().isEmpty() ? null : call(it, "undo") : null);
      case "tell" -> nothing(() -> wf.tell(name, call(it, "action")));
      case "child" -> wf.child(name, TYPE, it.get("do"), it.path("id").asText(), null);
      case "all" -> all(it);
      case "first" -> first(it);
      case "note" -> notes.add(event(name, "note", run(it.get("do"))));
      case "finally" -> recordingExit(it.get("do"), name);
      case "release" -> nothing(() -> wf.release(name));
      case "status" -> nothing(() -> wf.setStatus(it.hasNonNull("value") ? it.get("value") : null));
      case "catch_own" -> catchingOwn(it.get("do"));
      case "race" -> race(it.get("branches"), name);
      case "limit" -> nothing(() -> wf.limit(name, limit(it.get("limit"))));
      case "patched" -> run(it.get(wf.patched(name) ? "new" : "old"));
      case "version" -> run(it.get("programs").get(System.getenv("CALLBOARD_HOST_VERSION")));
      case "scope" -> scoped(name).run(it.get("do"));
      case "shielded" -> new Script(wf.shielded(), scope, notes).run(it.get("do"));
      case "repeat" -> repeat(it, name);
      case "catch" -> catching(it.get("do"));
      case "restart" -> wf.restart(it.get("do"));
      case "fail" -> throw new ActorError(ErrorCode.ABORTED, it.get("reason").asText(), "the program failed");
      case "throw" -> throw new IllegalStateException("boom");
      default -> throw new IllegalArgumentException("unknown instruction " + it);
    };
  }

  private Script scoped(String name) {
    return new Script(wf.scope(name), scope + name + "/", notes);
  }

  private JsonNode signal(JsonNode it, Signal<JsonNode> signal) {
    if (!it.has("timeout_ms")) {
      return wf.signal(signal);
    }
    var received = wf.signal(signal, duration(it, "timeout_ms"));
    return received.isPresent() ? received.get().value() : JSON.textNode("timeout");
  }

  private static JsonNode sender(Signal.Received<JsonNode> signal) {
    return JSON.objectNode().put("sender", signal.sender()).set("value", signal.value());
  }

  private List<CompletableFuture<JsonNode>> start(JsonNode it) {
    List<CompletableFuture<JsonNode>> branches = new ArrayList<>();
    it.get("branches").forEach(program -> branches.add(it.path("native").asBoolean() ? onThread(program) : wf.async(() -> run(program))));
    return branches;
  }

  private CompletableFuture<JsonNode> onThread(JsonNode program) {
    return CompletableFuture.supplyAsync(() -> {
      try {
        return run(program);
      } catch (Exception e) {
        throw e instanceof CompletionException wrapped ? wrapped : new CompletionException(e);
      }
    }, task -> new Thread(task).start());
  }

  private JsonNode first(JsonNode it) {
    List<CompletableFuture<JsonNode>> branches = start(it);
    int index = wf.first(branches);
    branches.forEach(branch -> branch.cancel(true));
    return JSON.objectNode().put("index", index).set("value", branches.get(index).join());
  }

  private JsonNode catchingOwn(JsonNode program) throws Exception {
    try {
      return run(program);
    } catch (Declined | CompletionException e) {
      if ((e instanceof CompletionException ? e.getCause() : e) instanceof Declined declined) {
        return JSON.objectNode().put("declined", declined.amount);
      }
      throw e;
    }
  }

  private JsonNode all(JsonNode it) throws Exception {
    List<CompletableFuture<JsonNode>> branches = start(it);
    if (!it.path("native").asBoolean()) {
      return JSON.arrayNode().addAll(wf.all(branches));
    }
    CompletableFuture<Void> all = CompletableFuture.allOf(branches.toArray(CompletableFuture<?>[]::new));
    branches.forEach(branch -> branch.exceptionally(error -> nothing(() -> all.completeExceptionally(error))));
    all.join();
    return JSON.arrayNode().addAll(branches.stream().map(CompletableFuture::join).toList());
  }

  private JsonNode race(JsonNode programs, String name) throws Exception {
    Map<String, Workflow.Body<Workflow<JsonNode>, JsonNode>> branches = new LinkedHashMap<>();
    for (var entry : programs.properties()) {
      branches.put(entry.getKey(), inner -> new Script(inner, scope + name + "/" + entry.getKey() + "/", notes).run(entry.getValue()));
    }
    Workflow.Winner<JsonNode> winner = wf.race(name, branches);
    return JSON.objectNode().put("winner", winner.name()).set("value", winner.value());
  }

  private JsonNode repeat(JsonNode it, String name) throws Exception {
    JsonNode last = null;
    for (int round = 0; round < it.get("times").asInt(); round++) {
      last = scoped(name + "-" + round).run(it.get("do"));
    }
    return last;
  }

  private JsonNode catching(JsonNode program) {
    try {
      return run(program);
    } catch (Throwable thrown) {
      Throwable cause = thrown instanceof CompletionException ? thrown.getCause() : thrown;
      return JSON.objectNode().put("caught", cause instanceof CallException error ? error.reason() : "OTHER");
    }
  }

  private JsonNode step(JsonNode it, String name) {
    Duration pause = Duration.ofMillis(it.path("pause_ms").asLong(1_000));
    Duration longest = Collections.max(List.of(pause, RetryPolicy.DEFAULT.maxPause()));
    RetryPolicy retry = RetryPolicy.DEFAULT.withAttempts(it.path("attempts").asInt(10)).withPause(pause, longest);
    StepOptions<JsonNode> options = StepOptions.of(JsonNode.class).withRetry(retry).withTimeout(duration(it, "timeout_ms"));
    if (it.has("limit")) {
      options = options.withLimit(limit(it.get("limit")));
    }
    ArrayNode seen = notes.snapshot();
    if (it.has("undo")) {
      options = options.withUndo((value, step) ->
          body(it.get("undo"), step, event(name, "undo", value).put("seen", seen.size()).put("step_key", step.stepKey())));
    }
    int[] changes = {0};
    Workflow.Body<StepContext, JsonNode> code = step -> {
      JsonNode result = body(it, step, event(name, "step", null).put("seen", seen.size()).set("checkpoint", step.checkpoint(JsonNode.class).orElse(null)));
      changes[0] += it.has("lossy") ? 1 : 0;
      return result;
    };
    JsonNode argument = it.path("observe").asBoolean() ? seen : it.get("argument");
    return argument == null ? wf.step(name, options, code) : wf.step(name, options, argument, (step, unused) -> code.run(step));
  }

  private JsonNode recordingExit(JsonNode program, String name) throws Exception {
    try {
      return run(program);
    } finally {
      // An interrupt would close the file before the write.
      Thread.interrupted();
      append(event(name, "left", null));
    }
  }

  private ObjectNode event(String name, String event, JsonNode value) {
    return JSON.objectNode().put("run", wf.id()).put("name", scope + name).put("event", event).put("execution", notes.execution).set("value", value);
  }

  private JsonNode body(JsonNode body, StepContext step, ObjectNode event) throws Exception {
    append(event.put("attempt", step.attempt()).put("key", step.idempotencyKey()));
    if (body.has("write")) {
      Writer.write(body.get("write"), key -> step.writeStream(Writer.TOKENS, key));
    }
    if (body.has("checkpoint")) {
      step.heartbeat(body.get("checkpoint"));
    }
    for (int item = 1; body.path("counts").asBoolean() && step.attempt() == 1; item++) {
      try {
        step.heartbeat(item);
      } catch (CancellationException e) {
        break;
      }
      append(event.put("event", "counted"));
      LockSupport.parkNanos(10_000_000);
    }
    if (step.attempt() <= body.path("exit").asInt()) {
      Runtime.getRuntime().halt(1);
    }
    if (body.has("ms")) {
      new CompletableFuture<Void>().completeOnTimeout(null, body.get("ms").asLong(), TimeUnit.MILLISECONDS).join();
      append(event.put("event", event.has("step_key") ? "undone" : "ended"));
    }
    try {
      while (body.has("until") && !Files.exists(Path.of(DIRECTORY, body.get("until").asText()))) {
        Thread.sleep(10);
      }
    } catch (InterruptedException e) {
      append(event.put("event", "aborted"));
      throw e;
    }
    if (body.path("hang").asBoolean()) {
      new CompletableFuture<Void>().completeOnTimeout(null, 1, TimeUnit.HOURS).join();
    }
    if (step.attempt() <= body.path("throws").asInt()) {
      throw new IllegalStateException("boom");
    }
    if (body.has("fail")) {
      throw new ActorError(ErrorCode.ABORTED, body.get("fail").asText(), "the step failed");
    }
    if (body.has("decline")) {
      throw new Declined(body.get("decline").asInt());
    }
    if (body.path("nested").asBoolean()) {
      wf.sleep("nested", Duration.ofMillis(1));
    }
    if (body.has("bytes")) {
      return JSON.textNode("x".repeat(body.get("bytes").asInt()));
    }
    return body.path("unencodable").asBoolean() ? JSON.pojoNode(new Unencodable(0)) : body.get("value");
  }

  record Unencodable(int value) {
    @Override
    public int value() {
      throw new UnsupportedOperationException("this value cannot be read");
    }
  }

  private static void append(JsonNode event) throws IOException {
    Files.writeString(Path.of(DIRECTORY, "events"), event + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
  }

  private static ActorCall<JsonNode, JsonNode> call(JsonNode it, String actionField) {
    ActorId target = ActorId.of(it.get("type").asText(), it.get("key").asText());
    return target.action(Action.json(it.get(actionField).asText(), JsonNode.class, JsonNode.class)).with(it.get("argument"));
  }

  private static Limit limit(JsonNode it) {
    return new Limit(it.get("key").asText(), it.path("concurrency").asInt(), it.path("rate").asInt(), duration(it, "period_ms"), "");
  }

  private static Duration duration(JsonNode it, String field) {
    return Duration.ofMillis(it.path(field).asLong());
  }

  private static JsonNode nothing(Runnable operation) {
    operation.run();
    return null;
  }
}
