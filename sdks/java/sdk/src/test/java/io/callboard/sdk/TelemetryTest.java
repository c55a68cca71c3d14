package io.callboard.sdk;

import static io.callboard.sdk.support.Handlers.noReply;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestCall;
import io.callboard.sdk.testkit.TestKit;
import io.opentelemetry.api.GlobalOpenTelemetry;
import io.opentelemetry.api.common.AttributeKey;
import io.opentelemetry.api.common.Attributes;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.sdk.OpenTelemetrySdk;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.SpanProcessor;
import io.opentelemetry.sdk.trace.data.SpanData;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests hosts and clients in a program that uses OpenTelemetry, against a real node. */
@Timeout(RealNode.TIMEOUT_S)
class TelemetryTest {
  private static final String TRACEPARENT = "00-" + "1".repeat(32) + "-" + "2".repeat(16) + "-01";
  private static final Action<Void, String> ASK = Action.json("ask", Void.class, String.class);
  private static final Action<Void, Void> NOTE = Action.json("note", Void.class, Void.class);
  private static final Action<Void, Void> CRASH = Action.json("crash", Void.class, Void.class);
  private static final Action<Void, Void> SERVE = Action.json("serve", Void.class, Void.class);
  private static final ActorId C = ActorId.of("Clerk", "c");
  private static final Semaphore NOTES = new Semaphore(0);

  private static final InMemorySpanExporter EXPORTER = InMemorySpanExporter.create();
  private static final OpenTelemetrySdk SDK = sdk(SimpleSpanProcessor.create(EXPORTER));
  private static final Tracer TRACER = SDK.getTracer("the user's");

  private static final JsonActor<String> CLERK =
      JsonActor.define("Clerk", String.class)
          .initial(() -> "")
          .action(ASK, (context, none) -> Reply.of(new TreeMap<>(context.metadata()).values().toString()))
          .action(NOTE, noReply((context, none) -> NOTES.release()))
          .action(
              CRASH,
              (context, none) -> {
                throw new ArithmeticException("out of paper");
              })
          .build();

  private static final JsonActor<String> DESK =
      JsonActor.define("Desk", String.class)
          .initial(() -> "")
          .action(
              SERVE,
              (context, none) -> {
                CompletableFuture<String> asked =
                    within("inner", () -> context.callAsync(C, ASK, null).thenApply(reply -> within("continued", () -> reply)));
                within("saying", () -> {
                  context.broadcast(Channel.json("served", String.class), "now");
                  return null;
                });
                // This runs on a thread without the turn's trace context.
                return Reply.later(asked.thenRunAsync(() -> context.tell(C.action(NOTE).with(null)), task -> new Thread(task).start()));
              })
          .build();

  private static final WorkflowType<Void, String> JOB = WorkflowType.of("Job", Void.class, String.class);

  @AutoClose private static RealNode node;

  private static OpenTelemetrySdk sdk(SpanProcessor processor) {
    return OpenTelemetrySdk.builder().setTracerProvider(SdkTracerProvider.builder().addSpanProcessor(processor).build()).build();
  }

  private static <T> T within(String name, Supplier<T> work) {
    Span span = TRACER.spanBuilder(name).startSpan();
    try {
      return io.opentelemetry.context.Context.current().with(span).wrapSupplier(work).get();
    } finally {
      span.end();
    }
  }

  private static SpanData span(String name) {
    List<SpanData> found = EXPORTER.getFinishedSpanItems().stream().filter(one -> one.getName().equals(name)).toList();
    assertEquals(1, found.size(), name);
    return found.get(0);
  }

  @BeforeAll
  static void start() throws Exception {
    var job = JOB.define((wf, none) -> wf.step("work", String.class, step -> Span.current().getSpanContext().getSpanId()));
    node = new RealNode(Host.builder().actor(CLERK).actor(DESK).workflow(job));
  }

  @AfterEach
  void forget() {
    GlobalOpenTelemetry.resetForTest();
    EXPORTER.reset();
  }

  @Test
  void aStepIsASpanInTheTraceOfItsRunsStart() {
    GlobalOpenTelemetry.set(SDK);
    String current = within("starting", () -> node.client.workflow(JOB, "a").run(null));
    assertEquals(span("Job/work").getSpanId(), current);
    assertEquals(span("starting").getTraceId(), span("Job/work").getTraceId());
  }

  @Test
  void oneTraceCoversTheCallerTheActionItsThreadsCallsAndTells() throws Exception {
    // A turn that runs before OpenTelemetry is configured must not prevent the configuration.
    assertEquals("[]", node.client.call(C, ASK, null));
    GlobalOpenTelemetry.set(SDK);
    within("outer", () -> node.client.call(ActorId.of("Desk", "d"), SERVE, null, CallOptions.DEFAULT.withIdempotencyKey("r1")));
    NOTES.acquire();
    // This call runs after the NOTE turn. Once it returns, the NOTE span is known to have ended.
    assertThrows(ActorError.class, () -> node.client.call(C, CRASH, null));
    Map.of("Desk/serve", "outer", "inner", "Desk/serve", "Clerk/ask", "inner", "continued", "inner", "Clerk/note", "Desk/serve")
        .forEach(
            (child, parent) -> {
              assertEquals(span(parent).getSpanId(), span(child).getParentSpanId(), child);
              assertEquals(span("outer").getTraceId(), span(child).getTraceId(), child);
            });
    assertEquals(SpanKind.SERVER, span("Desk/serve").getKind());
    assertEquals(
        Attributes.builder()
            .put("callboard.system", "default")
            .put("callboard.actor.type", "Desk")
            .put("callboard.actor.key", "d")
            .put("callboard.action", "serve")
            .put("callboard.request_id", "r1")
            .put("callboard.attempt", 1)
            .build()
            .asMap(),
        span("Desk/serve").getAttributes().asMap());

    SpanData crash = span("Clerk/crash");
    assertFalse(crash.getParentSpanContext().isValid());
    assertEquals(StatusCode.ERROR, crash.getStatus().getStatusCode());
    assertEquals("ACTION_ERROR", crash.getAttributes().get(AttributeKey.stringKey("error.type")));
    assertEquals("out of paper", crash.getEvents().get(0).getAttributes().get(AttributeKey.stringKey("exception.message")));
  }

  @Test
  void aCallCarriesTheCurrentTraceStateAndAnExplicitTraceparentWins() {
    TraceState state = TraceState.builder().put("shop", "7").build();
    Span remote = Span.wrap(SpanContext.create("3".repeat(32), "4".repeat(16), TraceFlags.getSampled(), state));
    Runnable calls =
        () -> {
          assertEquals("[00-" + "3".repeat(32) + "-" + "4".repeat(16) + "-01, shop=7]", node.client.call(C, ASK, null));
          CallOptions given = CallOptions.DEFAULT.withMetadata(Map.of("traceparent", TRACEPARENT));
          assertEquals("[" + TRACEPARENT + "]", node.client.call(C, ASK, null, given));
        };
    io.opentelemetry.context.Context.root().with(remote).wrap(calls).run();
  }

  @Test
  void withoutAGlobalInstanceUserSpansAreChildrenOfTheNodeSpan() {
    TestKit<String> kit = TestKit.of(DESK, "d").stub("Clerk", ASK, (key, none) -> "");
    kit.call(SERVE, null, TestCall.plain().withMetadata(Map.of("traceparent", TRACEPARENT)));
    assertEquals("2".repeat(16), span("inner").getParentSpanId());
    assertTrue(kit.broadcasts().get(0).metadata().get("traceparent").contains(span("saying").getSpanId()));
    assertEquals(Map.of("traceparent", TRACEPARENT), kit.effects().get(0).metadata());
  }

  @Test
  void aSpanProcessorThatThrowsDoesNotFailTheTurn() {
    for (String failing : List.of("onStart", "onEnd")) {
      InvocationHandler handler =
          (self, method, arguments) -> {
            if (method.getName().equals(failing)) {
              throw new IllegalStateException("the user's processor");
            }
            return method.getReturnType() == boolean.class ? true : null;
          };
      Class<?>[] kinds = {SpanProcessor.class};
      GlobalOpenTelemetry.resetForTest();
      GlobalOpenTelemetry.set(sdk((SpanProcessor) Proxy.newProxyInstance(getClass().getClassLoader(), kinds, handler)));
      assertEquals("[]", TestKit.of(CLERK, "c").call(ASK, null));
    }
  }
}
