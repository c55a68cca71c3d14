package io.callboard.sdk.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.CallException;
import io.callboard.type.v1.ActorId;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashSet;
import java.util.List;
import java.util.PriorityQueue;
import java.util.Set;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;

/** Tests the queue that keeps one client's calls to one actor in order. Time is simulated. */
class CallQueueTest {
  private static final ActorId ACTOR = ActorId.newBuilder().setType("Feed").setKey("a").build();

  private record Task(long at, long number, Runnable run) {}

  private record Attempt(int index, String id, String after) {}

  private final PriorityQueue<Task> tasks =
      new PriorityQueue<>(Comparator.comparingLong(Task::at).thenComparingLong(Task::number));
  private final CallQueues queues = new CallQueues(this::later);
  private final List<CallQueue.Call> calls = new ArrayList<>();
  private final ArrayDeque<Attempt> attempts = new ArrayDeque<>();
  private long now;
  private long lastTask;

  private Runnable later(Runnable run, long delayMs) {
    Task task = new Task(now + delayMs, ++lastTask, run);
    tasks.add(task);
    return () -> tasks.remove(task);
  }

  private void advance(long ms) {
    long until = now + ms;
    while (!tasks.isEmpty() && tasks.peek().at() <= until) {
      now = tasks.peek().at();
      tasks.poll().run().run();
    }
    now = until;
  }

  private void start(String... ids) {
    for (String id : ids) {
      int index = calls.size();
      calls.add(queues.add(ACTOR, id, CallQueue.Gate.OPEN, after -> attempts.add(new Attempt(index, id, after))));
      calls.get(index).start();
    }
  }

  /** Checks the attempts since the last check. "b<a" is call b with the predecessor a. */
  private void assertSent(String... expected) {
    assertEquals(List.of(expected), attempts.stream().map(it -> it.id() + "<" + it.after()).toList());
    attempts.clear();
  }

  @Test
  void callsArePipelinedAndNameTheNearestUnansweredCall() {
    start("a", "b");
    calls.get(1).remove(true);
    start("c");
    assertSent("a<", "b<a", "c<a");
    assertTrue(tasks.isEmpty(), "no timer runs without a refusal");
  }

  @Test
  void aRefusalHoldsLaterCallsAndTheWindowGrowsWithEachAnswer() {
    start("a", "b");
    assertSent("a<", "b<a");
    calls.get(0).refused(20);
    calls.get(1).refused(5_000);
    start("c", "d");
    advance(19);
    assertSent();
    advance(1);
    assertSent("a<");
    calls.get(0).remove(true);
    assertSent("b<", "c<b");
  }

  @Test
  void aCallOutOfOrderIsSentAgainAsSoonAsItsPredecessorIsAnswered() {
    start("a", "b");
    assertSent("a<", "b<a");
    calls.get(1).outOfOrder();
    assertSent();
    calls.get(0).remove(true);
    assertSent("b<");
  }

  @Test
  void aCallThatOvertookASlowAskIsRepeatedWithoutSpinning() {
    start("slow", "b");
    attempts.clear();
    calls.get(1).outOfOrder();
    int repeated = 0;
    while (now < 10_000) {
      advance(1);
      if (attempts.poll() != null) {
        repeated++;
        calls.get(1).outOfOrder();
      }
    }
    assertTrue(repeated > 5 && repeated < 20, repeated + " attempts in ten seconds");
  }

  @Test
  void aSlowAskDoesNotKeepTheWindowClosed() {
    start("slow");
    calls.get(0).refused(10);
    start("b");
    advance(10);
    assertSent("slow<", "slow<");
    advance(CallQueue.STALL_MS);
    assertSent("b<slow");
  }

  @Test
  void successorsProceedWhenACallEndsDuringItsBackoff() {
    start("a");
    calls.get(0).refused(5_000);
    start("b");
    calls.get(0).remove(false);
    assertSent("a<", "b<");
    assertTrue(tasks.isEmpty());
  }

  @Test
  void aRepeatedKeyIsNoPredecessorUnlessItsOriginalFailed() {
    start("a", "a", "b", "a", "c");
    assertSent("a<", "a<", "b<a", "a<b", "c<b");
    start("d", "d");
    attempts.clear();
    calls.get(5).remove(false);
    start("e");
    assertSent("e<d");
  }

  @Test
  void aFullQueueRefusesCallsUntilOneEnds() {
    IntStream.range(0, CallQueue.CALLS_MAX).forEach(number -> start("r" + number));
    assertEquals("TOO_MANY_CALLS", assertThrows(CallException.class, () -> start("more")).reason());
    calls.get(0).remove(true);
    start("more");
  }

  @Test
  void aBurstIntoASmallMailboxArrivesInOrderWithFewAttempts() {
    List<String> ids = IntStream.range(0, 3_000).mapToObj(String::valueOf).toList();
    ids.forEach(this::start);
    List<String> accepted = new ArrayList<>();
    Set<String> known = new HashSet<>(Set.of(""));
    int mailbox = 0;
    int sent = 0;
    while (accepted.size() < ids.size() && now < 60_000) {
      for (Attempt attempt = attempts.poll(); attempt != null; attempt = attempts.poll()) {
        CallQueue.Call call = calls.get(attempt.index());
        sent++;
        if (mailbox >= 20) {
          later(() -> call.refused(50), 2);
        } else if (!known.contains(attempt.after())) {
          later(call::outOfOrder, 2);
        } else {
          mailbox++;
          known.add(attempt.id());
          accepted.add(attempt.id());
          later(() -> call.remove(true), 2);
        }
      }
      mailbox = Math.max(0, mailbox - 1);
      advance(1);
    }
    assertEquals(ids, accepted);
    // Most calls are refused once in the burst, and once more when the window outgrows the mailbox.
    assertTrue(sent < 4 * ids.size(), sent + " attempts");
  }
}
