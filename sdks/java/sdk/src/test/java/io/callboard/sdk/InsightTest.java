package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.control.v1.ActorFilter;
import io.callboard.control.v1.ActorsServiceMethods;
import io.callboard.control.v1.InsightServiceMethods;
import io.callboard.control.v1.ListActorsResponse;
import io.callboard.control.v1.TraceTurnsResponse;
import io.callboard.sdk.support.RealNode;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Server;
import io.grpc.ServerCall;
import io.grpc.ServerCallHandler;
import io.grpc.ServerServiceDefinition;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.function.Function;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests the inspection API against a real node. Pagination and broken streams are tested against a scripted server. */
@Timeout(RealNode.TIMEOUT_S)
class InsightTest {
  private static final Action<String, Integer> PUT = Action.json("put", String.class, Integer.class);
  private static final Action<Void, Void> HOLD = Action.json("hold", Void.class, Void.class);
  private static final Action<Void, Void> REFUSE = Action.json("refuse", Void.class, Void.class);
  private static final Action<Integer, Void> CRASH = Action.json("crash", Integer.class, Void.class);
  private static final CountDownLatch HELD = new CountDownLatch(1);
  private static final CompletableFuture<Void> OPEN = new CompletableFuture<>();

  private static final JsonActor<String> SHELF =
      JsonActor.define("Shelf", String.class)
          .initial(() -> "")
          .turnTimeout(Duration.ofMinutes(10))
          .action(
              PUT,
              (context, text) -> {
                context.setState(text);
                context.setTag("size", text.length() > 5 ? "large" : "small");
                return context.reply(text.length());
              })
          .action(
              HOLD,
              (context, none) -> {
                HELD.countDown();
                return Reply.later(OPEN);
              })
          .action(
              REFUSE,
              (context, none) -> {
                throw new ActorError(ErrorCode.FAILED_PRECONDITION, "FULL", "no room");
              })
          .action(
              CRASH,
              (context, depth) -> {
                throw new IllegalStateException("no prices", readPrices("é\ud800".repeat(100 * depth), depth));
              })
          .build();

  @AutoClose private static RealNode node;

  private static Exception readPrices(String message, int depth) {
    return depth == 0 ? new ArithmeticException(message) : readPrices(message, depth - 1);
  }

  @BeforeAll
  static void start() throws Exception {
    node = new RealNode(Host.builder().actor(SHELF));
  }

  private static ActorId shelf(String key) {
    return ActorId.of("Shelf", key);
  }

  private static List<String> keys(Client client, ActorQuery query) {
    return client.actors().list(query).map(one -> one.actor().key()).toList();
  }

  @Test
  void actorsAreListedByPrefixTagAndSize() {
    Map.of("l-a", "middle", "l-b", "x", "l-c", "the largest one", "other", "x")
        .forEach((key, text) -> node.client.call(shelf(key), PUT, text));
    ActorQuery query = ActorQuery.of("Shelf").withPrefix("l-");
    assertEquals(List.of("l-a", "l-b", "l-c"), keys(node.client, query));
    assertEquals(List.of("l-a", "l-c"), keys(node.client, query.withTag("size", "large")));
    assertEquals(List.of("l-c", "l-a"), keys(node.client, query.largestStates(2)));
    assertThrows(IllegalArgumentException.class, () -> query.largestStates(1_001));
  }

  @Test
  void aBusyActorReportsItsRunningCallHostAndWaitingCalls() throws Exception {
    node.client.callAsync(shelf("busy"), HOLD, null, CallOptions.DEFAULT.withIdempotencyKey("first"));
    HELD.await();
    CompletableFuture<Integer> later = node.client.callAsync(shelf("busy"), PUT, "later");
    try {
      ActorInfo info = RealNode.until(() -> node.client.actors().get(shelf("busy")), one -> one.mailbox() == 2);
      HeldCall running = info.running().orElseThrow();
      assertEquals(List.of(ActorInfo.Condition.RUNNING, "hold", "first"), List.of(info.condition(), running.action(), running.requestId()));
      assertEquals(List.of("put"), info.waiting().stream().map(HeldCall::action).toList());
      HostInfo session = node.client.hosts().sessions().get(0);
      assertEquals(running.host().orElseThrow(), session.host());
      assertEquals(List.of("v7", List.of("default/Shelf")), List.of(session.host().version(), session.types()));
      assertEquals(List.of("busy"), keys(node.client, ActorQuery.of("Shelf").onlyBusy()));
      assertEquals(List.of("busy"), keys(node.client, ActorQuery.of("Shelf").largestMailboxes(5)));
    } finally {
      OPEN.complete(null);
      later.join();
    }
  }

  @Test
  void onlyOperatorsSeeTheStackOfACrashWithItsCauseHoweverLongItIs() throws Exception {
    assertThrows(ActorError.class, () -> node.client.call(shelf("failing"), REFUSE, null));
    for (int depth : new int[] {1, 500}) {
      ActorError error = assertThrows(ActorError.class, () -> node.client.call(shelf("failing"), CRASH, depth));
      assertFalse(error.toString().contains("readPrices"));
    }
    Failures failures = RealNode.until(() -> node.client.failures("Shelf", "failing", 9), found -> found.turns().size() == 3);
    List<EndedTurn> turns = failures.turns().stream().sorted(Comparator.comparing(EndedTurn::action)).toList();
    for (EndedTurn turn : turns.subList(0, 2)) {
      String chain = "(?s)java.lang.IllegalStateException: no prices\n\tat .*\nCaused by: [^\n]*: é\\?[^\n]*\n\tat [^\n]*readPrices.*";
      assertTrue(turn.stackTrace().matches(chain), turn.stackTrace());
    }
    assertEquals(List.of("FULL", ""), List.of(turns.get(2).error().orElseThrow().reason(), turns.get(2).stackTrace()));
    Activity activity = RealNode.until(() -> node.client.activity("Shelf"), found -> crashes(found).hostTime().count() >= 2);
    ActionActivity crash = crashes(activity);
    assertEquals(List.of(2L, Map.of("ACTION_ERROR", 2L)), List.of(crash.hostTime().count(), crash.failures()));
    assertFalse(activity.bounds().isEmpty() || crash.hostTime().total().isZero());
  }

  private static ActionActivity crashes(Activity activity) {
    return activity.types().get(0).actions().stream().filter(one -> one.action().equals("crash")).findAny().orElseThrow();
  }

  @Test
  void aTraceReturnsMatchingTurnsUpToItsCount() {
    TraceQuery query = TraceQuery.of("Shelf").withKey("traced").withAction("put").lasts(Duration.ofMinutes(10));
    List<EndedTurn> turns = new ArrayList<>();
    try (Trace trace = node.client.trace(query.withValues().withValueBytes(20).withCount(2))) {
      node.client.call(shelf("untraced"), PUT, "a");
      assertThrows(ActorError.class, () -> node.client.call(shelf("traced"), REFUSE, null));
      node.client.call(shelf("traced"), PUT, "b");
      node.client.call(shelf("traced"), PUT, "c".repeat(30));
      trace.forEach(turns::add);
    }
    assertEquals(List.of(false, true), turns.stream().map(turn -> turn.argument().orElseThrow().cut()).toList());
    assertEquals("\"b\"", turns.get(0).stateAfter().orElseThrow().json());
    assertEquals(1, PUT.output().decode(turns.get(0).reply().orElseThrow().payload()));

    Trace quiet = node.client.trace(query.withKey("quiet"));
    CompletableFuture<Boolean> waiting = CompletableFuture.supplyAsync(quiet::hasNext);
    quiet.close();
    assertFalse(waiting.join());
  }

  @Test
  void aListingSkipsEmptyPagesAndSortsBySizeAcrossPages() throws IOException {
    List<List<Integer>> pages = List.of(List.of(5, 3), List.of(), List.of(9, 1));
    scripted(
        ActorsServiceMethods.LIST_ACTORS,
        request -> {
          int number = request.getPageToken().isEmpty() ? 0 : Integer.parseInt(request.getPageToken());
          var page = ListActorsResponse.newBuilder().setNextPageToken(number < 2 ? "" + (number + 1) : "");
          pages.get(number).forEach(size -> page.addActorsBuilder().setStateBytes(size).getActorBuilder().setKey("k" + size));
          boolean silent = number == 1 && request.getOnly() == ActorFilter.ACTOR_FILTER_STUCK;
          return List.of((silent ? page.addSilentNodes(4) : page).build());
        },
        Status.OK,
        client -> {
          List<Long> silent = new ArrayList<>();
          assertEquals(List.of("k5", "k3", "k9", "k1"), keys(client, ActorQuery.of("Shelf").onlyStuck().onSilent(silent::addAll)));
          assertEquals(List.of(4L), silent);
          assertEquals(List.of("k9", "k5"), keys(client, ActorQuery.of("Shelf").largestStates(2)));
        });
  }

  @Test
  void aTraceIsRetriedUntilItStartsAndReportsGapsAndErrors() throws IOException {
    AtomicInteger attempts = new AtomicInteger();
    var message = TraceTurnsResponse.newBuilder().setDropped(7).addSilentNodes(4);
    message.addTurnsBuilder().setAction("put");
    scripted(
        InsightServiceMethods.TRACE_TURNS,
        request -> attempts.incrementAndGet() == 2 ? List.of(TraceTurnsResponse.getDefaultInstance(), message.build()) : List.of(),
        Status.UNAVAILABLE,
        client -> {
          Trace trace = client.trace(TraceQuery.of("Shelf"));
          assertEquals("put", trace.next().action());
          assertEquals(ErrorCode.UNAVAILABLE, assertThrows(CallException.class, trace::hasNext).code());
          assertEquals(List.of(7L, List.of(4L), 2), List.of(trace.dropped(), trace.silentNodes(), attempts.get()));
        });
  }

  /** Runs a test with a client of a server that implements a single method. */
  private static <Q, P> void scripted(MethodDescriptor<Q, P> method, Function<Q, List<P>> answer, Status end, Consumer<Client> test)
      throws IOException {
    ServerCallHandler<Q, P> handler =
        (call, headers) -> {
          call.request(1);
          return new ServerCall.Listener<>() {
            @Override
            public void onMessage(Q request) {
              call.sendHeaders(new Metadata());
              answer.apply(request).forEach(call::sendMessage);
              call.close(end, new Metadata());
            }
          };
        };
    var service = ServerServiceDefinition.builder(method.getServiceName()).addMethod(method, handler).build();
    Server server = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0)).addService(service).build().start();
    try (Client client = Client.builder().server("127.0.0.1:" + server.getPort()).timeout(Duration.ofSeconds(RealNode.TIMEOUT_S)).build()) {
      test.accept(client);
    } finally {
      server.shutdownNow();
    }
  }
}
