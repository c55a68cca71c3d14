package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.core.type.TypeReference;
import com.google.type.Money;
import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestNode;
import io.grpc.Status;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.NoSuchFileException;
import java.sql.SQLException;
import java.sql.SQLTimeoutException;
import java.time.Duration;
import java.time.LocalDate;
import java.time.format.DateTimeParseException;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests on a real node that the branches, values and errors of a workflow are the same in a replay. */
@Timeout(RealNode.TIMEOUT_S)
class WorkflowReplayTest {
  record Invoice(Money total, LocalDate due) {}

  static final class Declined extends ActorError {
    private static final long serialVersionUID = 1L;
    final LocalDate until;

    Declined(LocalDate until) {
      super(ErrorCode.ABORTED, "DECLINED", "declined");
      this.until = until;
    }
  }

  static final class Unreachable extends CallException {
    private static final long serialVersionUID = 1L;

    Unreachable() {
      super(ErrorCode.UNAVAILABLE, "UNREACHABLE", "unreachable", RetryAdvice.NEVER);
    }
  }

  static final class Numbered extends Exception {
    private static final long serialVersionUID = 1L;
    private final int number;

    Numbered(int number, Throwable cause) {
      super("failed", cause);
      this.number = number;
    }

    @Override
    public String getMessage() {
      return super.getMessage() + " with " + number;
    }
  }

  static final class Draft {
    public String state = "draft";
  }

  record Folder(Map<String, List<Draft>> drafts, int[] counts) {}

  private static final Duration DAY = Duration.ofDays(1);
  private static final LocalDate DUE = LocalDate.of(2030, 1, 2);
  private static final Money PRICE = Money.newBuilder().setCurrencyCode("EUR").setUnits(12).build();
  private static final Signal<Money> PAID = Signal.of("paid", Money.class);
  private static final WorkflowType<String, String> ORDER = WorkflowType.of("Order", String.class, String.class).withSignals(PAID);

  private final ExecutorService threads = Executors.newCachedThreadPool();
  private TestNode node;

  @AfterEach
  void stop() {
    threads.shutdownNow();
    node.close();
  }

  private WorkflowRun<String, String> start(boolean alwaysReplay, WorkflowDefinition.Body<String, String> function) {
    Host.Builder host = Host.builder().workflow(ORDER.define(function));
    node = alwaysReplay ? TestNode.startAlwaysReplaying(host) : TestNode.start(host);
    WorkflowRun<String, String> run = node.client().workflow(ORDER, "1").with(CallOptions.DEFAULT.withTimeout(Duration.ofMinutes(1)));
    run.start("");
    return run;
  }

  private static void assertContains(String expected, Object actual) {
    assertTrue(actual.toString().contains(expected), actual.toString());
  }

  @Test
  void nativeThreadsReplayInTheirOriginalOrder() {
    var run = start(false, (wf, input) -> {
      StringBuffer order = new StringBuffer();
      Stream.of(4, 2, 5, 1, 3).map(days -> CompletableFuture.runAsync(() -> {
        wf.sleep("nap-" + days, DAY.multipliedBy(days));
        // Earlier threads compute for longer, so later ones would overtake them after a fixed pause.
        for (long began = System.nanoTime(); System.nanoTime() - began < (5 - days) * 20_000_000L; ) {
          Thread.onSpinWait();
        }
        order.append(days);
      }, threads)).toList().forEach(CompletableFuture::join);
      wf.sleep("last", DAY);
      return order.toString();
    });
    node.advance(DAY.multipliedBy(7));
    assertEquals("12345", run.result());
    assertContains("NATIVE_CONCURRENCY, message=the operation at WorkflowReplayTest.java:", run.status().warnings());
  }

  @Test
  void aWideFanOutReplaysInItsOriginalOrderWithoutAWarning() {
    var run = start(false, (wf, input) -> {
      List<Integer> order = new ArrayList<>();
      var branches = IntStream.range(0, 200).mapToObj(i -> wf.async(() -> order.add(wf.step("step-" + i, Integer.class, step -> i))));
      wf.all(branches.toList());
      String count = wf.step("count", String.class, order, (step, all) -> "" + all.size());
      wf.sleep("last", DAY);
      return count;
    });
    node.advance(DAY.multipliedBy(2));
    assertEquals("200", run.result());
    assertEquals(List.of(), run.status().warnings());
  }

  @Test
  void aCancelledBranchStopsAndLeavesTheSignal() {
    var run = start(true, (wf, input) -> {
      List<String> reasons = new ArrayList<>();
      var early = wf.async(() -> {
        try {
          return wf.scope("early").signal(PAID);
        } catch (CallException e) {
          reasons.add(e.reason());
          return wf.step("release", Boolean.class, step -> reasons.add("released"));
        }
      });
      wf.sleep("due", DAY);
      return early.cancel(true) + " " + wf.signal(PAID).getUnits() + " " + reasons;
    });
    node.advance(DAY.multipliedBy(2));
    run.signal(PAID, PRICE);
    assertEquals("true 12 [OPERATION_STOPPED]", run.result());
  }

  @Test
  void aBranchKeepsItsArgumentAndEndsBeforeItsDependentStage() {
    var run = start(false, (wf, input) -> {
      List<LocalDate> batch = new ArrayList<>(List.of(DUE));
      var sending = wf.async(() -> wf.step("send", String.class, batch, (step, dates) -> dates.toString()));
      batch.clear();
      sending.thenRun(() -> wf.signal(PAID));
      return sending.join();
    });
    assertEquals("[2030-01-02]", run.result());
  }

  @Test
  void branchesThatHoldALockDoNotDeadlock() {
    var run = start(true, (wf, input) -> {
      Object lock = new Object();
      return String.join("", wf.all(Stream.of("a", "b").map(name -> wf.async(() -> {
        synchronized (lock) {
          return wf.step(name, String.class, step -> name);
        }
      })).toList()));
    });
    assertEquals("ab", run.result());
    assertContains("NATIVE_CONCURRENCY", run.status().warnings());
  }

  @Test
  void aTaskThatStartsAfterTheSuspensionWakesTheRun() throws Exception {
    CompletableFuture<Void> suspended = new CompletableFuture<>();
    CompletableFuture<String> sent = new CompletableFuture<>();
    start(false, (wf, input) -> {
      suspended.thenRunAsync(() -> wf.step("send", step -> sent.complete("sent")), threads);
      try {
        return wf.signal(PAID).getCurrencyCode();
      } finally {
        suspended.complete(null);
      }
    });
    assertEquals("sent", sent.get(1, TimeUnit.MINUTES));
  }

  @Test
  void nativeTimersAreReportedByName() throws InterruptedException {
    CompletableFuture<Void> reported = new CompletableFuture<>();
    var sleeper = start(false, (wf, construct) -> {
      var payment = wf.async(() -> wf.signal(PAID));
      try {
        switch (construct) {
          case "get" -> payment.get(2, TimeUnit.SECONDS);
          case "orTimeout" -> payment.orTimeout(2, TimeUnit.SECONDS).get();
          default -> {
            while (!reported.isDone()) {
              Thread.sleep(1_000);
            }
          }
        }
      } catch (TimeoutException | ExecutionException e) {
        wf.step("escalate", step -> {});
      }
      return "done";
    });
    RealNode.until(() -> sleeper.status().warnings(), warnings -> !warnings.isEmpty());
    reported.complete(null);
    assertEquals("done", sleeper.result());
    assertContains("Thread.sleep at WorkflowReplayTest.java:", sleeper.status().warnings());
    for (String construct : List.of("get", "orTimeout")) {
      assertContains("CompletableFuture." + construct, assertThrows(CallException.class, () -> node.client().workflow(ORDER, construct).run(construct)));
    }
  }

  @Test
  void onlyAChangedArgumentBlocksTheRun() {
    AtomicInteger executions = new AtomicInteger();
    var run = start(true, (wf, input) -> {
      int number = executions.incrementAndGet();
      Set<String> reordered = new LinkedHashSet<>(number % 2 == 0 ? List.of("a", "b") : List.of("b", "a"));
      wf.step("equal", Integer.class, Map.of("set", reordered), (step, map) -> map.size());
      wf.step("changing", Integer.class, number, (step, value) -> value);
      return wf.signal(PAID).getCurrencyCode();
    });
    assertContains("changing", assertThrows(CallException.class, run::result));
  }

  @Test
  void stepsReturnNullAndNestedMessages() {
    var run = start(true, (wf, input) -> {
      List<Money> list = wf.step("list", StepOptions.of(Codecs.json(new TypeReference<List<Money>>() {})), step -> List.of(PRICE));
      Invoice invoice = wf.step("record", Invoice.class, step -> new Invoice(PRICE, DUE));
      return list.equals(List.of(PRICE)) + " " + invoice.equals(new Invoice(PRICE, DUE)) + " " + wf.step("absent", Money.class, step -> null);
    });
    assertEquals("true true null", run.result());
  }

  @Test
  void errorsOfStepsAndChildrenKeepTheirClasses() {
    var run = start(true, (wf, role) -> {
      try {
        return wf.step("pay", StepOptions.of(String.class).withRetry(RetryPolicy.DEFAULT.withAttempts(1)), step -> {
          throw role.equals("child") ? new Declined(DUE) : new IOException("offline");
        });
      } catch (Declined e) {
        throw e;
      } catch (ActorError crash) {
        try {
          return wf.child("child", ORDER, "child");
        } catch (Declined e) {
          return crash.getCause() + " " + e.until + " " + e.metadata().get("operation");
        }
      }
    });
    assertEquals("java.io.IOException: offline 2030-01-02 child", run.result());
  }

  @Test
  void exceptionsKeepTheirCausesAndDetails() {
    List<Exception> originals = List.of(
        new Numbered(4, new UncheckedIOException(new NoSuchFileException("a", "b", "gone"))),
        new IllegalStateException("outer", new Declined(DUE)),
        new SQLTimeoutException("late", "57014", 7, new DateTimeParseException("bad", "text", 2)),
        Status.NOT_FOUND.withDescription("absent").asRuntimeException());
    var run = start(true, (wf, input) -> originals.stream().map(original -> {
      try {
        return wf.step(original.getClass().getSimpleName(), StepOptions.of(String.class).withRetry(RetryPolicy.DEFAULT.withAttempts(1)), step -> {
          throw original;
        });
      } catch (ActorError e) {
        return details(e.getCause());
      }
    }).toList().toString());
    assertEquals(originals.stream().map(WorkflowReplayTest::details).toList().toString(), run.result());
    assertEquals(List.of(), run.status().warnings());
  }

  @Test
  void theCauseOfAnActorErrorIsNotStored() {
    var run = start(true, (wf, input) -> {
      try {
        return wf.step("hide", StepOptions.of(String.class), step -> {
          throw (ActorError) new ActorError(ErrorCode.ABORTED, "FINAL", "final").initCause(new IllegalStateException("secret"));
        });
      } catch (ActorError e) {
        return e.reason() + " " + e.getCause();
      }
    });
    assertEquals("FINAL null", run.result());
  }

  private static String details(Throwable thrown) {
    if (thrown == null) {
      return "";
    }
    Object own = thrown instanceof SQLException sql ? sql.getSQLState() + sql.getErrorCode()
        : thrown instanceof DateTimeParseException parse ? parse.getParsedString() + parse.getErrorIndex()
        : thrown instanceof Declined declined ? declined.reason() + declined.until : Status.fromThrowable(thrown).getCode();
    return thrown + " " + own + " " + details(thrown.getCause());
  }

  @Test
  void aStepChangesACopyOfItsArgumentOrWarns() {
    var run = start(false, (wf, input) -> {
      Draft draft = new Draft();
      Folder folder = new Folder(Map.of("new", List.of(draft)), new int[1]);
      String saved = wf.step("copied", String.class, folder, (step, it) -> it.drafts().get("new").get(0).state += ++it.counts()[0]);
      wf.step("shared", Integer.class, new AtomicInteger(), (step, count) -> count.incrementAndGet());
      return saved + " " + draft.state + folder.counts()[0];
    });
    assertEquals("draft1 draft0", run.result());
    assertContains("ARGUMENTS_CHANGED, message=a part of the argument of the step \"shared\"", run.status().warnings());
  }

  @Test
  void anOwnCallExceptionIsTheCauseOfAnActorError() {
    var run = start(true, (wf, input) -> {
      try {
        return wf.step("pay", StepOptions.of(String.class).withRetry(RetryPolicy.DEFAULT.withAttempts(1)), step -> {
          throw new Unreachable();
        });
      } catch (ActorError e) {
        return e.reason() + " " + e.getCause().getClass().getSimpleName();
      }
    });
    assertEquals("UNREACHABLE Unreachable", run.result());
  }

  @Test
  void aClientStartsARunWithASignalAndWatchesItsStatus() {
    var waiting = start(false, (wf, input) -> {
      wf.setStatus(wf.signal(PAID));
      return input;
    });
    assertEquals(null, waiting.customStatus(Money.class));
    var run = node.client().workflow(ORDER, "2");
    assertTrue(run.signalWithStart(PAID, PRICE, "ada").created());
    List<WorkflowRun.Update<Money>> updates = new ArrayList<>();
    run.watch(Money.class, updates::add);
    assertEquals(new WorkflowRun.Update<>("completed", PRICE), updates.getLast());
    assertEquals(PRICE, run.customStatus(Money.class));
    assertEquals("ada", run.result());
  }
}
