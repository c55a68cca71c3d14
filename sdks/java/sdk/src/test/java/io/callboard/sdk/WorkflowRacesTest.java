package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestNode;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests the losers of races, native timeouts and cancelled branches on a real node. */
@Timeout(RealNode.TIMEOUT_S)
class WorkflowRacesTest {
  private static final Duration DAY = Duration.ofDays(1);
  private static final Signal<String> BID = Signal.of("bid", String.class);
  private static final WorkflowType<String, String> SALE = WorkflowType.of("Sale", String.class, String.class).withSignals(BID);

  private TestNode node;

  @AfterEach
  void stop() {
    node.close();
  }

  private void serve(WorkflowDefinition.Body<String, String> function) {
    node = TestNode.start(Host.builder().workflow(SALE.define(function)));
  }

  /** Starts a run, and sends the bids after a day. */
  private WorkflowRun<String, String> run(String input, String... bids) {
    WorkflowRun<String, String> run = node.client().workflow(SALE, input).with(CallOptions.DEFAULT.withTimeout(Duration.ofMinutes(1)));
    run.start(input);
    node.advance(DAY.plusHours(1));
    List.of(bids).forEach(bid -> run.signal(BID, bid));
    node.advance(DAY.multipliedBy(2));
    return run;
  }

  private static CompletableFuture<String> nap(Workflow<String> wf) {
    return wf.async(() -> {
      wf.sleep("nap", DAY);
      return "nap";
    });
  }

  private static CompletableFuture<String> waitDuringStep(Workflow<String> wf, String construct) {
    var early = wf.async(() -> wf.scope("early").signal(BID));
    var work = wf.async(() -> wf.step("work", String.class, step -> "work"));
    switch (construct) {
      case "anyOf" -> CompletableFuture.anyOf(early, work).join();
      case "either" -> early.applyToEither(work, value -> value).join();
      case "allOf" -> CompletableFuture.allOf(work).join();
      default -> wf.first(List.of(early, work));
    }
    return early;
  }

  private static void assertWarns(String expected, WorkflowRun<String, String> run) {
    String warnings = run.status().warnings().toString();
    assertTrue(warnings.contains(expected), warnings);
  }

  @Test
  void aLoserThatTakesASignalWarnsUnlessItIsRead() {
    serve((wf, construct) -> {
      var loser = waitDuringStep(wf, construct);
      wf.sleep("between", DAY.multipliedBy(2));
      return construct.equals("polled") ? loser.getNow("none") : wf.signal(BID);
    });
    assertWarns("\"early/bid\" has received a signal", run("first", "a"));
    assertWarns("\"early/bid\" has received a signal", run("either", "a"));
    assertWarns("CompletableFuture.join at WorkflowRacesTest.java", run("anyOf", "a"));
    var polled = run("polled", "a");
    assertEquals("a[]", polled.result() + polled.status().warnings());
  }

  @Test
  void aLoserWarnsOnlyIfItUsesTheOuterHandle() {
    serve((wf, use) -> {
      wf.<String>race("race", Map.of("nap", own -> nap(own).join(), "loser", own -> {
        try {
          return (use.equals("pending") ? wf : own).signal(BID);
        } catch (CallException stopped) {
          return use.equals("bug") ? use.substring(9) : (use.equals("later") ? wf : wf.shielded()).now("late").toString();
        }
      }));
      return nap(wf).join();
    });
    assertWarns("OUTER_HANDLE, message=the operation \"bid\"", run("pending"));
    assertWarns("OUTER_HANDLE, message=the operation \"late\"", run("later"));
    assertWarns("UNREAD_EXCEPTION", run("bug"));
    assertEquals(List.of(), run("shielded").status().warnings());
  }

  @Test
  void onlyAnUnreadExceptionOfABranchWarns() {
    serve((wf, use) -> {
      nap(wf).cancel(true);
      var broken = wf.async(() -> Integer.parseInt(use.equals("callback") ? "1" : "secret"));
      switch (use) {
        case "suspended" -> wf.signal(BID);
        case "callback" -> broken.thenRun(() -> Integer.parseInt("secret"));
        case "handled" -> broken.exceptionally(error -> 0);
        case "combined" -> assertThrows(RuntimeException.class, wf.async(() -> 1).thenCombine(broken, Integer::sum)::join);
        default -> wf.first(List.of(broken));
      }
      return use;
    });
    for (String use : List.of("suspended", "callback", "completed")) {
      assertWarns("thrown java.lang.NumberFormatException at WorkflowRacesTest.java:", run(use));
    }
    List.of("handled", "combined").forEach(use -> assertEquals(List.of(), run(use).status().warnings()));
  }

  private static String refuse() {
    throw new ActorError(ErrorCode.ABORTED, "SOLD_OUT", "secret");
  }

  private static CompletableFuture<String> book(Workflow<String> wf) {
    return wf.async(() -> wf.step("book", String.class, step -> refuse()));
  }

  @Test
  void anUnreadErrorOfAnOperationWarnsAtTheEnd() {
    serve((wf, use) -> {
      var late = book(wf.scope("late"));
      switch (use) {
        case "step" -> book(wf);
        case "nested" -> wf.async(() -> book(wf).join());
        case "own" -> wf.async(WorkflowRacesTest::refuse);
        case "all" -> assertThrows(ActorError.class, () -> wf.all(List.of(book(wf), book(wf.scope("other")))));
        default -> wf.<String>race("race", Map.of("nap", own -> nap(own).join(), "loser", own -> {
          own.first(List.of(own.async(() -> own.signal(BID))));
          return use.equals("cleanup") ? book(wf.shielded()).join() : refuse();
        }));
      }
      nap(wf).join();
      return late.exceptionally(error -> use).join();
    });
    for (String use : List.of("step", "nested", "cleanup")) {
      assertWarns("UNREAD_EXCEPTION, message=the operation \"book\" has failed with SOLD_OUT, which", run(use));
    }
    assertWarns("a branch has failed with SOLD_OUT, which", run("own"));
    for (String use : List.of("all", "stopped")) {
      var run = run(use);
      assertEquals(use + "[]", run.result() + run.status().warnings());
    }
  }

  @Test
  void aLaterWaitPrecedesOnlyALoser() {
    serve((wf, construct) -> {
      var early = waitDuringStep(wf, construct);
      return wf.signal(BID) + early.join();
    });
    for (String race : List.of("first", "anyOf", "either")) {
      assertEquals("ab", run(race, "a", "b").result(), race);
    }
    assertEquals("ba", run("allOf", "a", "b").result());
  }

  @Test
  void theTimeoutOfAPlainFutureIsReported() {
    serve((wf, construct) -> {
      var bid = wf.async(() -> wf.signal(BID));
      var timer = new CompletableFuture<String>().completeOnTimeout("late", 1, TimeUnit.HOURS);
      return switch (construct) {
        case "join" -> (String) CompletableFuture.anyOf(bid, new CompletableFuture<>()).orTimeout(1, TimeUnit.HOURS).join();
        case "applyToEither" -> bid.applyToEither(timer, value -> value).join();
        default -> "branch " + wf.first(List.of(bid, timer));
      };
    });
    List.of("join", "applyToEither", "first").forEach(construct -> assertWarns(construct + " at WorkflowRacesTest.java", run(construct)));
  }

  @Test
  void timedWaitsThatOnlyDelayABranchDoNotBlock() {
    serve((wf, input) -> {
      var bid = wf.async(() -> wf.signal(BID));
      String fetched = new CompletableFuture<String>().completeOnTimeout("fetched ", 500, TimeUnit.MILLISECONDS).get(1, TimeUnit.MINUTES);
      wf.now("fetched");
      try {
        bid.get(1, TimeUnit.MILLISECONDS);
      } catch (TimeoutException e) {
        bid.join();
      }
      return wf.step("store", String.class, step -> fetched + bid.join());
    });
    var run = run("1", "a");
    assertEquals("fetched a", run.result());
    assertWarns("FOREIGN_WAIT", run);
  }

  @Test
  void aCancelledBranchContinuesOnlyInAnOldJournal() {
    // Without the call of cancel, the function writes the journal that release 0.2.0 wrote with it.
    AtomicBoolean isUpgraded = new AtomicBoolean();
    serve((wf, input) -> {
      List<String> done = new ArrayList<>();
      var branch = wf.async(() -> done.add(nap(wf).join()) && done.add(wf.step("audit", String.class, step -> "audit")));
      if (isUpgraded.get()) {
        branch.cancel(true);
      }
      String bid = wf.signal(BID);
      wf.sleep("last", DAY);
      return bid + done;
    });
    var old = run("old");
    isUpgraded.set(true);
    old.signal(BID, "a");
    assertEquals("a[]", run("new", "a").result());
    assertEquals("a[nap, audit]", old.result());
  }

  @Test
  void joiningACancelledBranchWaitsForItsCleanUp() {
    serve((wf, input) -> {
      List<String> done = new ArrayList<>();
      var shared = wf.async(() -> wf.signal(BID));
      var waiter = wf.async(shared::join);
      var holder = wf.async(() -> {
        try {
          return nap(wf).join();
        } finally {
          done.add(wf.shielded().step("unlock", String.class, step -> "unlock"));
          done.add(wf.shielded().step("audit", String.class, step -> "audit"));
        }
      });
      for (var branch : List.of(waiter, holder)) {
        branch.cancel(true);
        assertThrows(CancellationException.class, branch::join);
      }
      done.add("lock again");
      done.add(shared.join());
      return done.toString();
    });
    assertEquals("[unlock, audit, lock again, a]", run("r", "a").result());
  }

  @Test
  void aHeartbeatStopsAnAbortedStep() throws Exception {
    CompletableFuture<Void> started = new CompletableFuture<>();
    CompletableFuture<Void> ended = new CompletableFuture<>();
    serve((wf, input) -> wf.step("copy", String.class, step -> {
      try {
        for (int page = 0; ; page++) {
          step.heartbeat(page);
          started.complete(null);
          LockSupport.parkNanos(1_000_000);
        }
      } finally {
        ended.complete(null);
      }
    }));
    var run = node.client().workflow(SALE, "r");
    run.start("");
    started.get();
    run.cancel("");
    ended.get();
  }
}
