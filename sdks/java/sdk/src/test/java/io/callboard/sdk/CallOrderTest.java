package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import io.callboard.sdk.support.FakeNode;
import io.callboard.sdk.support.FakeNode.StreamedCall;
import io.callboard.sdk.support.RealNode;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** Tests the order of one client's calls to an actor with a small mailbox, mostly against a real node. */
@Timeout(RealNode.TIMEOUT_S)
class CallOrderTest {
  record Seen(List<Integer> numbers) {}

  private static final Action<Integer, Void> APPEND = Action.json("append", Integer.class, Void.class);
  private static final Action<Void, Seen> NON_EMPTY = Action.json("nonEmpty", Void.class, Seen.class);
  private static final Action<Void, Void> BLOCK = Action.json("block", Void.class, Void.class);

  private static final CountDownLatch ASKED_TWICE = new CountDownLatch(2);
  private static volatile CountDownLatch unblock;
  @AutoClose private static RealNode node;

  static final class Feed implements Actor<Seen> {
    private static final ActorDefinition<Feed, Seen> DEFINITION =
        ActorDefinition.<Feed, Seen>builder("Feed", Codecs.json(Seen.class))
            .initial(feed -> new Seen(new ArrayList<>()))
            .mailboxLimit(8)
            .action(APPEND, Feed::append)
            .action(BLOCK, Feed::block)
            .readOnly(NON_EMPTY, Feed::nonEmpty)
            .build();

    @Override
    public ActorDefinition<Feed, Seen> definition() {
      return DEFINITION;
    }

    Reply<Void> append(Context<Seen> context, Integer number) {
      context.state().numbers().add(number);
      return Reply.of(null);
    }

    Reply<Void> block(Context<Seen> context, Void none) throws InterruptedException {
      unblock.await();
      return Reply.of(null);
    }

    Reply<Seen> nonEmpty(ReadContext<Seen> context, Void none) {
      if (context.state().numbers().isEmpty()) {
        ASKED_TWICE.countDown();
        throw new ActorError(ErrorCode.UNAVAILABLE, "EMPTY", "nothing was appended yet").tryAgain();
      }
      return Reply.of(context.state());
    }
  }

  @BeforeAll
  static void start() throws Exception {
    node = new RealNode(Host.builder().actor(Feed::new));
  }

  private static Client client(Transport transport) {
    return Client.builder().server(node.server).transport(transport).timeout(Duration.ofSeconds(RealNode.TIMEOUT_S)).build();
  }

  @ParameterizedTest
  @EnumSource(Transport.class)
  void asksAndTellsRunInTheOrderInWhichTheyWereStarted(Transport transport) {
    ActorId feed = ActorId.of("Feed", "burst-" + transport);
    List<Integer> numbers = IntStream.range(0, 200).boxed().toList();
    try (Client client = client(transport)) {
      List<CompletableFuture<?>> calls = new ArrayList<>();
      for (int number : numbers) {
        CallOptions options = CallOptions.DEFAULT.withIdempotencyKey("n" + number);
        calls.add(
            number % 3 == 0
                ? client.callAsync(feed, APPEND, number, options)
                : client.tellAsync(feed, APPEND, number, options));
        if (number % 50 == 1) {
          calls.add(client.tellAsync(feed, APPEND, number, options));
        }
      }
      assertEquals(numbers, client.call(feed, NON_EMPTY, null).numbers());
      calls.forEach(CompletableFuture::join);
    }
  }

  @ParameterizedTest
  @EnumSource(Transport.class)
  void aTellIsAcceptedWhileAnEarlierAskRuns(Transport transport) {
    ActorId feed = ActorId.of("Feed", "slow-" + transport);
    unblock = new CountDownLatch(1);
    try (Client client = client(transport)) {
      CompletableFuture<Void> slow = client.callAsync(feed, BLOCK, null);
      client.tell(feed, APPEND, 1);
      assertFalse(slow.isDone());
      unblock.countDown();
      slow.join();
    }
  }

  @Test
  void callsAreSentAgainInOrderAfterTheConnectionBreaks() throws InterruptedException {
    try (FakeNode fake = new FakeNode();
        Client client = FakeNode.clientBuilder().server(fake.address()).build()) {
      List<String> ids = IntStream.range(0, 20).mapToObj(number -> "n" + number).toList();
      ids.forEach(id -> client.tellAsync(ActorId.of("Feed", "f"), APPEND, 1, CallOptions.DEFAULT.withIdempotencyKey(id)));
      StreamedCall last = null;
      for (String id : ids) {
        last = (StreamedCall) fake.call();
        assertEquals(id, last.request().getRequestId());
      }
      last.breakStream();
      String previous = "";
      for (String id : ids) {
        var request = ((StreamedCall) fake.call()).request();
        assertEquals(List.of(id, previous), List.of(request.getRequestId(), request.getAfterRequestId()));
        previous = id;
      }
    }
  }

  @Test
  void anActionThatAsksForARetryLetsLaterCallsGoFirst() throws InterruptedException {
    ActorId feed = ActorId.of("Feed", "retry");
    CompletableFuture<Seen> waiting = node.client.callAsync(feed, NON_EMPTY, null);
    ASKED_TWICE.await();
    node.client.call(feed, APPEND, 7);
    assertEquals(List.of(7), waiting.join().numbers());
  }
}
