package io.callboard.sdk;

import static io.callboard.sdk.support.Adder.ADD;
import static io.callboard.sdk.support.Adder.U1;
import static io.callboard.sdk.support.Adder.total;
import static io.callboard.sdk.support.Errors.assertFails;
import static io.callboard.sdk.support.Errors.failure;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.Any;
import com.google.rpc.ErrorInfo;
import com.google.rpc.RetryInfo;
import io.callboard.gateway.v1.InvokeMode;
import io.callboard.gateway.v1.InvokeRequest;
import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.gateway.v1.StreamReply;
import io.callboard.sdk.internal.ClientCore;
import io.callboard.sdk.internal.ConnectionSettings;
import io.callboard.sdk.support.Adder.Add;
import io.callboard.sdk.support.Adder.Total;
import io.callboard.sdk.support.FakeNode;
import io.callboard.sdk.support.FakeNode.Cancellation;
import io.callboard.sdk.support.FakeNode.StreamedCall;
import io.callboard.sdk.support.FakeNode.UnaryCall;
import io.callboard.type.v1.CallError;
import io.callboard.type.v1.Retry;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.StatusProto;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(180)
class ClientTest {
  @AutoClose private final FakeNode node = new FakeNode();
  @AutoClose private final Client client = FakeNode.clientBuilder().server(node.address()).build();

  private static StreamReply.Builder error(int code, String reason, Retry retry, int afterMs) {
    return StreamReply.newBuilder()
        .setError(
            CallError.newBuilder()
                .setCode(code)
                .setReason(reason)
                .setMessage("as the test says")
                .setRetry(retry)
                .setRetryAfterMs(afterMs));
  }

  private StreamedCall streamed() throws InterruptedException {
    return assertInstanceOf(StreamedCall.class, node.call());
  }

  @Test
  void everyCallHasAnIdOfVersion7AndATime() throws Exception {
    long before = System.currentTimeMillis();
    CompletableFuture<Total> reply = client.callAsync(U1, ADD, new Add(1));
    StreamedCall call = streamed();
    assertEquals(7, UUID.fromString(call.request().getRequestId()).version());
    assertTrue(before <= call.request().getCreatedAtMs() && call.request().getCreatedAtMs() <= System.currentTimeMillis());
    assertEquals("default", call.request().getActor().getSystem());
    call.answer(total(1));
    assertEquals(new Total(1), reply.get());
  }

  @Test
  void aRefusalDoesNotHideAnAttemptThatMayHaveRun() throws Exception {
    for (RetryAdvice advice : List.of(RetryAdvice.SAFE, RetryAdvice.SAME_ID)) {
      CompletableFuture<Total> reply = client.callAsync(U1, ADD, new Add(1));
      if (advice == RetryAdvice.SAME_ID) {
        streamed().breakStream();
      }
      streamed().answer(error(8, "MAILBOX_FULL", Retry.RETRY_SAFE, 0));
      streamed().answer(error(8, "MAILBOX_FULL", Retry.RETRY_SAFE, 3_600_000));
      CallException error = failure(reply);
      assertEquals("MAILBOX_FULL", error.reason());
      assertEquals(advice, error.retry());
    }
  }

  @Test
  void retriesShareIdAndTimeAndHonourTheAdvisedDelay() throws Exception {
    CompletableFuture<Total> reply = client.callAsync(U1, ADD, new Add(1));
    StreamedCall first = streamed();
    long sent = System.nanoTime();
    first.answer(error(14, "MAILBOX_FULL", Retry.RETRY_SAFE, 200));
    StreamedCall second = streamed();
    assertTrue(System.nanoTime() - sent >= 190_000_000L, "the retry came too soon");
    second.answer(error(14, "OUTCOME_UNKNOWN", Retry.RETRY_SAME_ID, 0));
    StreamedCall third = streamed();
    third.breakStream();
    StreamedCall fourth = streamed();
    fourth.answer(total(5));
    assertEquals(new Total(5), reply.get());
    for (StreamedCall retry : new StreamedCall[] {second, third, fourth}) {
      assertEquals(first.request().getRequestId(), retry.request().getRequestId());
      assertEquals(first.request().getCreatedAtMs(), retry.request().getCreatedAtMs());
    }
  }

  @Test
  void aFinalErrorIsNotRetried() throws Exception {
    CompletableFuture<Total> reply = client.callAsync(U1, ADD, new Add(1));
    streamed().answer(error(9, "COUNTER_STOPPED", Retry.RETRY_NEVER, 0));
    assertEquals("COUNTER_STOPPED", failure(reply).reason());
    assertEquals(null, node.callWithin(200));
  }

  @Test
  void anExpiredDeadlineCancelsTheCallAtTheServer() throws Exception {
    // Connect first, because a call that times out while the client is connecting may never be sent.
    client.callAsync(U1, ADD, new Add(0));
    streamed().answer(total(0));
    CallOptions options = CallOptions.DEFAULT.withTimeout(Duration.ofMillis(150));
    CompletableFuture<Total> reply = client.callAsync(U1, ADD, new Add(1), options);
    StreamedCall call = streamed();
    assertTrue(call.request().getTimeoutMs() <= 150);
    assertEquals("DEADLINE_EXCEEDED", failure(reply).reason());
    assertEquals(new Cancellation(call.call().getStreamId()), node.call());
  }

  @Test
  void cancellingTheFutureNotifiesTheServer() throws Exception {
    CompletableFuture<Total> reply = client.callAsync(U1, ADD, new Add(1));
    StreamedCall call = streamed();
    reply.cancel(true);
    assertEquals(new Cancellation(call.call().getStreamId()), node.call());
  }

  @Test
  void callsOfOneTickShareAMessage() throws Exception {
    ClientCore core = new ClientCore(ConnectionSettings.of(new ConnectionSettings.Options(List.of(node.address()), null, null, null, null), name -> null), true, true);
    InvokeRequest request = InvokeRequest.newBuilder().setCreatedAtMs(System.currentTimeMillis()).build();
    Supplier<CompletableFuture<InvokeResponse>> call = () -> core.invoke(request, "a call", FakeNode.TIMEOUT.toMillis(), true);
    try {
      // This runs on the event loop, so all calls start in one tick regardless of thread scheduling.
      call.get().thenRun(() -> IntStream.range(0, 1000).forEach(i -> call.get()));
      StreamedCall first = streamed();
      first.answer(total(0));
      for (int i = 0; i < 1000; i++) {
        assertEquals(first.message() + 1, streamed().message());
      }
    } finally {
      core.close();
    }
  }

  @Test
  void tellIsAcceptedWithoutAReply() throws Exception {
    var accepted = client.tellAsync(U1, ADD, new Add(1), CallOptions.DEFAULT.withIdempotencyKey("k1"));
    StreamedCall call = streamed();
    assertEquals(InvokeMode.INVOKE_MODE_ASYNC, call.request().getMode());
    call.answer(
        StreamReply.newBuilder().setResponse(InvokeResponse.newBuilder().setDurable(true)));
    assertEquals(new Accepted("k1", true, Optional.empty()), accepted.get());
  }

  @Test
  void onlyOneWayCallsMayBeDelayed() throws Exception {
    Instant noon = Instant.parse("2030-01-01T12:00:00Z");
    CallOptions later = CallOptions.DEFAULT.withDelay(Duration.ofSeconds(2));
    var accepted = client.tellAsync(U1, ADD, new Add(1), later.withAt(noon));
    StreamedCall call = streamed();
    assertEquals(noon.toEpochMilli(), call.request().getDueAtMs());
    assertEquals(0, call.request().getDelayMs(), "the latest one takes precedence");
    call.answer(StreamReply.newBuilder().setResponse(InvokeResponse.newBuilder().setSchedule("call-1")));
    assertEquals(Optional.of("call-1"), accepted.get().schedule());
    assertThrows(IllegalArgumentException.class, () -> client.call(U1, ADD, new Add(1), later));
    assertThrows(IllegalArgumentException.class, () -> client.callAsync(U1, ADD, new Add(1), later));
  }

  @Test
  void blockingCallsThrowTheErrorItself() throws Exception {
    CompletableFuture<Throwable> thrown =
        CompletableFuture.supplyAsync(
            () -> assertThrows(ActorError.class, () -> client.call(U1, ADD, new Add(1))));
    StreamReply.Builder error = error(9, "INSUFFICIENT_FUNDS", Retry.RETRY_NEVER, 0);
    error.getErrorBuilder().setFromActor(true).putMetadata("balance", "3");
    streamed().answer(error);
    ActorError caught = (ActorError) thrown.get(FakeNode.TIMEOUT_S, TimeUnit.SECONDS);
    assertEquals("3", caught.metadata().get("balance"));
  }

  @Test
  void anUnreachableServerCausesADeadlineErrorWithTheCause() throws IOException {
    // A bound socket that does not listen refuses connections.
    try (Socket taken = new Socket()) {
      taken.bind(new InetSocketAddress(InetAddress.getLoopbackAddress(), 0));
      try (Client lost = FakeNode.clientBuilder().server("127.0.0.1:" + taken.getLocalPort()).build()) {
        CallOptions options = CallOptions.DEFAULT.withTimeout(Duration.ofMillis(300));
        CallException error;
        // Repeat, because a call may time out before its connection is refused.
        do {
          error = assertThrows(CallException.class, () -> lost.call(U1, ADD, new Add(1), options));
          assertEquals("DEADLINE_EXCEEDED", error.reason());
        } while (!error.getMessage().contains("refused"));
      }
    }
  }

  @Test
  void aStackTraceStartsAtTheCallSite() {
    CallException error =
        assertThrows(CallException.class, () -> client.call(U1, ADD, new Add(1), CallOptions.DEFAULT.withTimeout(Duration.ofMillis(50))));
    List<String> trace = Arrays.stream(error.getStackTrace()).map(StackTraceElement::getClassName).toList();
    assertTrue(trace.subList(0, 5).contains(ClientTest.class.getName()), trace.toString());
  }

  @Test
  void closingTheClientFailsItsCalls() throws Exception {
    CompletableFuture<Total> reply = client.callAsync(U1, ADD, new Add(1));
    streamed();
    client.close();
    assertEquals("CLIENT_CLOSED", failure(reply).reason());
    assertThrows(IllegalStateException.class, () -> client.callAsync(U1, ADD, new Add(1)));
  }

  @Test
  void unaryCallsReadTheDetailsOfTheStatus() throws Exception {
    try (Client unary = FakeNode.clientBuilder().server(node.address()).transport(Transport.UNARY).build()) {
      CompletableFuture<Total> reply = unary.callAsync(U1, ADD, new Add(1));
      UnaryCall first = (UnaryCall) node.call();
      refuse(first, "RETRY_SAFE", "MAILBOX_FULL");
      UnaryCall second = (UnaryCall) node.call();
      InvokeRequest request = second.request();
      assertEquals(first.request().getRequestId(), request.getRequestId());
      assertNotEquals(0, request.getTimeoutMs());
      refuse(second, "RETRY_NEVER", "STATE_TOO_LARGE");
      CallException cause = failure(reply);
      assertEquals("STATE_TOO_LARGE", cause.reason());
      assertEquals("9", cause.metadata().get("limit"));
    }
  }

  private static void refuse(UnaryCall call, String retry, String reason) {
    ErrorInfo info =
        ErrorInfo.newBuilder()
            .setDomain("callboard.io")
            .setReason(reason)
            .putMetadata("retry", retry)
            .putMetadata("limit", "9")
            .build();
    com.google.rpc.Status.Builder status =
        com.google.rpc.Status.newBuilder().setCode(8).setMessage("no").addDetails(Any.pack(info));
    if (!retry.equals("RETRY_NEVER")) {
      status.addDetails(Any.pack(RetryInfo.getDefaultInstance()));
    }
    StatusRuntimeException thrown = StatusProto.toStatusRuntimeException(status.build());
    call.refuse(thrown.getStatus(), thrown.getTrailers());
  }

  @Test
  void theNodesErrorIsPreferredToATimeout() throws Exception {
    CompletableFuture<Total> reply = client.callAsync(U1, ADD, new Add(1));
    streamed().answer(error(14, "NO_HOST", Retry.RETRY_SAFE, 150_000));
    assertEquals("NO_HOST", failure(reply).reason());
  }

  @Test
  void anOversizedArgumentIsRejectedImmediately() {
    Action<String, Void> note = Action.json("note", String.class, Void.class);
    String large = "x".repeat(5_000_000);
    assertFails("PAYLOAD_TOO_LARGE", () -> client.call(U1, note, large), "5000002 bytes");
    Channel<String> news = Channel.json("news", String.class);
    assertFails("PAYLOAD_TOO_LARGE", () -> client.publish(news, large));
  }

  @Test
  void loopbackConnectionsBypassTheProxy() throws Exception {
    // The proxy's port refuses connections, so any call through the proxy would fail.
    Socket deaf = new Socket();
    deaf.bind(new InetSocketAddress("127.0.0.1", 0));
    Map<String, String> proxy =
        Map.of("https.proxyHost", "127.0.0.1", "https.proxyPort", "" + deaf.getLocalPort(), "http.nonProxyHosts", "none");
    proxy.forEach(System::setProperty);
    try (deaf; Client behind = FakeNode.clientBuilder().server(node.address()).build()) {
      CompletableFuture<Total> reply = behind.callAsync(U1, ADD, new Add(1));
      streamed().answer(total(1));
      assertEquals(1, reply.get().total());
    } finally {
      proxy.keySet().forEach(System::clearProperty);
    }
  }

  @Test
  void aRetryableErrorIsRetried() throws Exception {
    CompletableFuture<Total> reply = client.callAsync(U1, ADD, new Add(1));
    StreamReply.Builder busy = error(14, "BUSY", Retry.RETRY_SAFE, 1);
    busy.getErrorBuilder().setFromActor(true);
    streamed().answer(busy);
    streamed().answer(total(1));
    assertEquals(1, reply.get().total());
  }
}
