package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.callboard.sdk.support.FakeNode;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Server;
import io.grpc.ServerCall;
import io.grpc.ServerServiceDefinition;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.TraceFlags;
import io.opentelemetry.api.trace.TraceState;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.function.Function;
import java.util.stream.Stream;
import matrix.keyed.CartMethods;
import matrix.keyed.Keyed.PutReply;
import matrix.keyed.Keyed.PutRequest;
import matrix.keyed.PlainMethods;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;

/** Tests generated method descriptors against an ordinary gRPC server. */
@Timeout(120)
class ServiceClientTest {
  private final CountDownLatch cancelled = new CountDownLatch(1);
  private volatile Metadata received;
  @AutoClose("shutdownNow") private Server server;
  @AutoClose private ServiceClient client;

  @BeforeEach
  void start() throws IOException {
    server =
        NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
            .addService(service(CartMethods.PUT, word -> PutReply.newBuilder().setCount(word.length()).build()))
            .addService(service(PlainMethods.DOWN, ServiceClientTest::item))
            .build()
            .start();
    client = FakeNode.clientBuilder().server("127.0.0.1:" + server.getPort()).system("shop").token("t").buildServiceClient();
  }

  @Test
  void aCallOfAnActorServiceCarriesKeySystemTokenAndMetadata() {
    CallOptions options = CallOptions.DEFAULT.withMetadata(Map.of("Trace", "7")).withIdempotencyKey("once");
    assertEquals(3, client.withKey("a/é 1%").call(CartMethods.PUT, item("tea"), options).getCount());
    assertEquals(
        List.of("a/%C3%A9%201%25", "shop", "Bearer t", "7", "once"),
        headers("callboard-actor-key", "callboard-system", "authorization", "trace", "idempotency-key"));
    fails(ErrorCode.UNIMPLEMENTED, () -> client.call(PlainMethods.ONE, item("tea")));
    assertThrows(IllegalArgumentException.class, () -> client.call(PlainMethods.DOWN, item("tea")));
  }

  @Test
  void aCallCarriesTheCurrentSpanAsHeaders() {
    TraceState state = TraceState.builder().put("shop", "7").build();
    Span span = Span.wrap(SpanContext.create("3".repeat(32), "4".repeat(16), TraceFlags.getSampled(), state));
    io.opentelemetry.context.Context.root().with(span).wrapSupplier(() -> client.call(CartMethods.PUT, item("tea"))).get();
    assertEquals(List.of("00-" + "3".repeat(32) + "-" + "4".repeat(16) + "-01", "shop=7"), headers("traceparent", "tracestate"));
  }

  private List<String> headers(String... names) {
    return Stream.of(names).map(name -> received.get(Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER))).toList();
  }

  @Test
  void aStreamYieldsItsMessagesAndThenEnds() {
    assertEquals(List.of(item("a"), item("b")), client.stream(PlainMethods.DOWN, item("a b")).toList());
    Iterator<PutRequest> broken = client.stream(PlainMethods.DOWN, item("fail")).iterator();
    assertEquals(item("fail"), broken.next());
    fails(ErrorCode.INTERNAL, broken::next);
    CallOptions soon = CallOptions.DEFAULT.withTimeout(Duration.ofMillis(10));
    fails(ErrorCode.DEADLINE_EXCEEDED, () -> client.stream(PlainMethods.DOWN, item("wait"), soon).toList());
  }

  @Test
  void closingAStreamOrTheClientEndsTheCall() throws InterruptedException {
    try (Stream<PutRequest> replies = client.stream(PlainMethods.DOWN, item("wait"))) {
      replies.findFirst().orElseThrow();
    }
    cancelled.await();
    Iterator<PutRequest> open = client.stream(PlainMethods.DOWN, item("wait")).iterator();
    open.next();
    client.close();
    assertThrows(CallException.class, open::next);
    assertThrows(IllegalStateException.class, () -> client.call(CartMethods.PUT, item("tea")));
  }

  private static void fails(ErrorCode code, Executable call) {
    assertEquals(code, assertThrows(CallException.class, call).code());
  }

  private static PutRequest item(String item) {
    return PutRequest.newBuilder().setItem(item).build();
  }

  /** Returns a service that replies to each word of the request, and then fails, waits or completes. */
  private <P> ServerServiceDefinition service(MethodDescriptor<PutRequest, P> method, Function<String, P> reply) {
    return ServerServiceDefinition.builder(method.getServiceName())
        .addMethod(
            method,
            (call, headers) -> {
              received = headers;
              call.request(1);
              return new ServerCall.Listener<PutRequest>() {
                @Override
                public void onMessage(PutRequest request) {
                  call.sendHeaders(new Metadata());
                  Stream.of(request.getItem().split(" ")).map(reply).forEach(call::sendMessage);
                  if (!request.getItem().equals("wait")) {
                    call.close(request.getItem().equals("fail") ? Status.INTERNAL : Status.OK, new Metadata());
                  }
                }

                @Override
                public void onCancel() {
                  cancelled.countDown();
                }
              };
            })
        .build();
  }
}
