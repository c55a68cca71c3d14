package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonAlias;
import com.fasterxml.jackson.annotation.JsonInclude;
import io.callboard.sdk.support.HostLog;
import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestNode;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.Month;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.SortedSet;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests on a real node that a replay reads the same values, or that the run gets a warning. */
@Timeout(RealNode.TIMEOUT_S)
class WorkflowValuesTest {
  private static final WorkflowType<String, String> ORDER = WorkflowType.of("Order", String.class, String.class);

  private final Map<Class<?>, AtomicBoolean> storedQuotes = new ConcurrentHashMap<>();
  private TestNode node;

  @AfterEach
  void stop() {
    node.close();
  }

  record Slot(Month month) {}

  record Plan(HashMap<Month, Integer> days, HashSet<Slot> slots, HashSet<String> names) {}

  @Test
  void hashCollectionsHaveTheSameOrderInEveryJvm() {
    Plan plan = new Plan(new HashMap<>(), new LinkedHashSet<>(), new LinkedHashSet<>(List.of("c", "b", "a")));
    for (Month month : Month.values()) {
      plan.days().put(month, month.maxLength());
      plan.slots().add(new Slot(month));
    }
    var run = start((wf, input) -> {
      Plan stored = wf.step("plan", Plan.class, step -> plan);
      return Stream.of(stored.days().keySet(), stored.slots(), stored.names()).map(Object::toString).collect(Collectors.joining());
    });
    assertEquals(List.of(Month.values()).toString() + plan.slots() + "[a, b, c]", run.result());
  }

  @Test
  void aCaughtErrorCanBeTheArgumentOfAStep() {
    var run = start((wf, input) -> {
      try {
        return wf.step("pay", String.class, step -> {
          throw new ActorError(ErrorCode.ABORTED, "DECLINED", "declined");
        });
      } catch (ActorError error) {
        wf.step("log", Integer.class, List.of(error, new IllegalStateException("at " + System.nanoTime())), (step, all) -> all.size());
        String reason = wf.step("alert", String.class, error, (step, it) -> it.reason());
        wf.sleep("last", Duration.ZERO);
        return reason;
      }
    });
    assertEquals("DECLINED", run.result());
    assertEquals(List.of(), run.status().warnings());
  }

  record User(String name, @JsonIgnore String hash) {}

  @Test
  void onlyAnExcludedFieldWithAValueWarns() {
    var run = start((wf, input) -> {
      wf.step("guest", User.class, step -> new User("guest", null));
      wf.step("ann", User.class, step -> new User("ann", "h4sh"));
      return "";
    });
    run.result();
    assertEquals("the result of the step \"ann\" has lost the field User.hash", run.status().warnings().get(0).message().split(",")[0]);
  }

  record Priced(long id, BigDecimal net, Map<String, Object> extra) {}

  @Test
  void onlyANumberThatChangesItsClassWarns() {
    var run = start((wf, input) -> {
      wf.step("plain", Priced.class, step -> new Priced(5, BigDecimal.TEN, Map.of("a", 1, "b", 0.5, "c", Long.MAX_VALUE)));
      wf.step("decimal", Priced.class, step -> new Priced(5, BigDecimal.TEN, Map.of("eur", new BigDecimal("19.90"))));
      return "";
    });
    run.result();
    String expected = "a BigDecimal in the result of the step \"decimal\" is read back with the class Double";
    assertEquals(expected, run.status().warnings().get(0).message().split(";")[0]);
  }

  record Names(SortedSet<String> sorted, Set<String> plain) {}

  @Test
  void onlyASortedSetThatIsDeclaredAsAPlainOneWarns() {
    var run = start((wf, input) -> {
      wf.step("declared", Names.class, step -> new Names(new TreeSet<>(Set.of("m")), Set.of()));
      wf.step("plain", Names.class, step -> new Names(new TreeSet<>(), new TreeSet<>(Set.of("m"))));
      return "";
    });
    run.result();
    assertEquals("a collection in the result of the step \"plain\" has lost its sorting", run.status().warnings().get(0).message().split(",")[0]);
  }

  record Headers(TreeMap<String, String> byName) {}

  @Test
  void onlyAResultThatLosesItsComparatorWarns() {
    var run = start((wf, input) -> {
      wf.step("natural", Headers.class, step -> new Headers(new TreeMap<>()));
      wf.step("caseless", Headers.class, step -> new Headers(new TreeMap<>(String.CASE_INSENSITIVE_ORDER)));
      return "";
    });
    run.result();
    assertEquals("a collection in the result of the step \"caseless\" has lost its comparator", run.status().warnings().get(0).message().split(";")[0]);
  }

  @Test
  void aChildOrARestartThatLosesAComparatorWarns() {
    var relay = WorkflowType.of("Relay", Headers.class, Headers.class);
    var caseless = new Headers(new TreeMap<>(String.CASE_INSENSITIVE_ORDER));
    var natural = new Headers(new TreeMap<>());
    node = TestNode.start(Host.builder().workflow(relay.define((wf, input) -> switch (input == null ? wf.id() : "") {
      case "input" -> wf.child("child", relay, caseless);
      case "restart" -> wf.restart(caseless);
      case "result" -> wf.child("child", relay, null);
      case "natural" -> wf.child("child", relay, natural);
      case "" -> natural;
      default -> caseless;
    })));
    var subjects = Map.of("input", "the input of the child Relay", "restart", "the input of the restart",
        "result", "the result of the child Relay", "natural", "", "alone", "");
    subjects.forEach((id, subject) -> {
      var run = node.client().workflow(relay, id);
      run.start(null);
      run.result();
      var expected = subject.isEmpty() ? List.of() : List.of("a collection in " + subject + " has lost its comparator");
      assertEquals(expected, run.status().warnings().stream().map(it -> it.message().split(";")[0]).toList());
    });
  }

  @Test
  void aCleanUpThatARestartSkipsIsLogged() throws InterruptedException {
    node = TestNode.start(Host.builder().workflow(ORDER.define((wf, input) -> {
      try {
        return input.equals("first") ? wf.restart("second") : "done";
      } finally {
        wf.shielded().step("unlock-" + input, String.class, step -> "");
      }
    })));
    try (HostLog log = new HostLog()) {
      var run = node.client().workflow(ORDER, "r");
      run.start("first");
      assertEquals("done", run.result());
      assertTrue(log.await("because a restart takes effect at once").contains("unlock-first"));
    }
  }

  record Tags(Set<String> unordered, Set<String> ordered) {}

  @Test
  void theArgumentOfAChildHasTheSameOrderInEveryJvm() {
    var echo = WorkflowType.of("Echo", Tags.class, String.class);
    Tags tags = new Tags(Set.of("ant", "bee", "cat", "dog", "eel", "fox", "gnu", "hen"), new LinkedHashSet<>(List.of("b", "a")));
    node = TestNode.start(Host.builder().workflow(echo.define((wf, input) -> "" + input.unordered() + input.ordered()))
        .workflow(ORDER.define((wf, input) -> wf.child("echo", echo, tags))));
    var run = node.client().workflow(ORDER, "1");
    run.start("");
    assertEquals("[ant, bee, cat, dog, eel, fox, gnu, hen][b, a]", run.result());
  }

  record Quote(int amount, String note) {}

  record Renamed(int cents, String note) {}

  record Aliased(@JsonAlias("amount") int cents, String note) {}

  record Added(int amount, String note, int tax) {}

  record Removed(String note) {}

  @Test
  void aReplayThatCapturesAnotherValueWarns() {
    var run = start((wf, input) -> {
      Quote same = new Quote(4200, input);
      Quote random = new Quote(4200, UUID.randomUUID().toString());
      wf.step("same", String.class, step -> same.note());
      Object[] arguments = {List.of(random)};
      wf.step("random", step -> arguments.clone());
      return "";
    });
    run.result();
    String warnings = run.status().warnings().toString();
    assertTrue(warnings.contains("the step \"random\" has captured other values"), warnings);
  }

  @Test
  void aStepThatChangesAListOfTheFunctionWarns() {
    List<String> effects = new ArrayList<>();
    var run = start((wf, input) -> {
      List<String> files = new ArrayList<>();
      wf.step("outside", step -> effects.add("sent"));
      wf.step("download", step -> files.add("f1"));
      return "";
    });
    run.result();
    String warnings = run.status().warnings().toString();
    assertTrue(warnings.contains("an object that the step \"download\" captures has changed"), warnings);
  }

  @Test
  void aStepThatChangesAnItemWithoutChangingTheSizeWarns() {
    start((wf, input) -> {
      boolean[] paid = {false};
      Map<String, Integer> totals = new HashMap<>(Map.of("paid", 0));
      List<Integer> bids = new ArrayList<>(List.of(30, 10));
      switch (input) {
        case "array" -> wf.step("change", step -> paid[0] = true);
        case "map" -> wf.step("change", step -> totals.merge("paid", 100, Integer::sum));
        case "list" -> wf.step("change", step -> bids.set(0, 20));
        default -> wf.step("read", String.class, step -> paid[0] + " " + totals + " " + bids);
      }
      return "";
    });
    for (String kind : List.of("array", "map", "list", "none")) {
      var run = node.client().workflow(ORDER, kind);
      run.start(kind);
      run.result();
      assertEquals(!kind.equals("none"), run.status().warnings().toString().contains("ARGUMENTS_CHANGED"), kind);
    }
  }

  @Test
  void aStepThatChangesANestedObjectWarnsUnlessAllRunsShareIt() {
    Map<String, List<String>> shared = Map.of("failed", new ArrayList<>());
    start((wf, input) -> {
      Map<String, List<String>> rows = input.equals("own") ? Map.of("failed", new ArrayList<>()) : shared;
      wf.step("deliver", step -> rows.get("failed").add("r1"));
      return "";
    });
    for (String kind : List.of("own", "shared")) {
      var run = node.client().workflow(ORDER, kind);
      run.run(kind);
      assertEquals(kind.equals("own"), run.status().warnings().toString().contains("ARGUMENTS_CHANGED"), kind);
    }
  }

  @Test
  void aBufferThatTheFunctionReusesBeforeItsStepRunsWarns() {
    start((wf, input) -> {
      List<String> buffer = new ArrayList<>(List.of("r1"));
      List<String> batch = input.equals("copied") ? List.copyOf(buffer) : buffer;
      List<String> results = new ArrayList<>();
      var flush = wf.async(() -> {
        results.add("flush");
        return wf.step("flush", String.class, step -> batch.toString());
      });
      results.add("function");
      buffer.clear();
      return flush.join();
    });
    for (String kind : List.of("reused", "copied")) {
      var run = node.client().workflow(ORDER, kind);
      run.run(kind);
      assertEquals(kind.equals("reused"), run.status().warnings().toString().contains("give the step a copy"), kind);
    }
  }

  @Test
  void aStepThatChangesABeanWarnsEvenIfItFails() {
    Cursor service = new Cursor();
    var run = start((wf, input) -> {
      Cursor own = new Cursor();
      wf.step("outside", step -> service.page++);
      assertThrows(ActorError.class, () -> wf.step("turn", step -> {
        own.page++;
        throw new ActorError(ErrorCode.ABORTED, "NO", "no");
      }));
      return "";
    });
    run.result();
    String warnings = run.status().warnings().toString();
    assertTrue(warnings.contains("an object that the step \"turn\" captures has changed"), warnings);
  }

  @Test
  void onlyAStepsOwnChangeOfABeanWarnsWhileOtherBranchesRun() {
    Map<String, CountDownLatch> latches = new ConcurrentHashMap<>();
    Function<String, CountDownLatch> latch = name -> latches.computeIfAbsent(name, _ -> new CountDownLatch(1));
    start((wf, kind) -> {
      Cursor own = new Cursor();
      var slow = wf.async(() -> wf.step("slow", Integer.class, step -> {
        latch.apply(kind + " started").countDown();
        latch.apply(kind + " continued").await();
        return kind.equals("step") ? own.page++ : own.seen;
      }));
      wf.step("quick", step -> latch.apply(kind + " started").await());
      own.page++;
      wf.step("continue", step -> latch.apply(kind + " continued").countDown());
      return slow.join().toString();
    });
    for (String kind : List.of("step", "function")) {
      var run = node.client().workflow(ORDER, kind);
      run.run(kind);
      assertEquals(kind.equals("step"), run.status().warnings().toString().contains("has changed during the step"), kind);
    }
  }

  @Test
  void anAbsentResultWarnsOnlyIfADeployHasAddedIt() {
    AtomicBoolean isDeployed = new AtomicBoolean();
    start((wf, kind) -> {
      if (kind.equals("kept") || isDeployed.get()) {
        wf.step("pay", String.class, step -> null);
      } else {
        wf.step("pay", step -> {});
      }
      wf.sleep("wait", Duration.ofDays(1));
      return "";
    });
    var runs = Stream.of("kept", "added").collect(Collectors.toMap(kind -> kind, kind -> node.client().workflow(ORDER, kind)));
    runs.forEach((kind, run) -> run.start(kind));
    node.settle();
    isDeployed.set(true);
    node.advance(Duration.ofDays(2));
    runs.forEach((kind, run) -> {
      run.result();
      assertEquals(kind.equals("added"), run.status().warnings().toString().contains("returns String has no stored result"), kind);
    });
  }

  static final class Cursor {
    private int seen;
    public int page;
  }

  @Test
  void aCheckpointThatLosesAFieldWarns() {
    var run = start((wf, input) -> {
      for (int seen : List.of(0, 5)) {
        wf.step("seen " + seen, step -> {
          Cursor cursor = new Cursor();
          cursor.seen = seen;
          step.heartbeat(cursor);
          step.heartbeat(List.of(new Quote(cursor.seen, "tea")));
        });
      }
      return "";
    });
    run.result();
    String warnings = run.status().warnings().toString();
    assertTrue(warnings.contains("the checkpoint of the step \"seen 5\" cannot be read back"), warnings);
  }

  record Flag(boolean notifies) {}

  record RenamedFlag(Boolean sendsMail) {}

  @Test
  void aRenamedFieldThatWasFalseWarns() {
    var run = start((wf, input) -> wf.step("copy", String.class, step -> {
      step.heartbeat(new Flag(false));
      return step.checkpoint(RenamedFlag.class).orElseThrow().toString();
    }));
    run.result();
    assertTrue(run.status().warnings().toString().contains("has the field \"notifies\""));
  }

  record Omitting(String note, @JsonInclude(JsonInclude.Include.NON_NULL) Integer cents) {}

  @Test
  void aRenamedFieldOfACheckpointWarnsEvenIfTheEncoderOmitsIt() {
    var run = start((wf, input) -> wf.step("copy", String.class, step -> {
      step.heartbeat(new Quote(4200, "tea"));
      return step.checkpoint(Omitting.class).orElseThrow().note();
    }));
    run.result();
    String warnings = run.status().warnings().toString();
    assertTrue(warnings.contains("FIELD_NOT_RESTORED, message=the checkpoint of the step \"copy\" has the field \"amount\""), warnings);
  }

  @Test
  void onlyAnUnreadFieldOfAResultWarns() {
    var run = start((wf, input) -> {
      for (Class<?> type : List.of(Quote.class, Aliased.class, Added.class, Removed.class)) {
        storeQuote(wf, type);
      }
      return "";
    });
    run.result();
    String warnings = run.status().warnings().toString();
    assertTrue(warnings.contains("FIELD_NOT_RESTORED, message=the stored result of the operation \"Removed\" has the field \"amount\""), warnings);
  }

  /** Uses the type Quote until the step has run, as the code before a deploy would. */
  private void storeQuote(Workflow<String> wf, Class<?> deployed) {
    AtomicBoolean isStored = storedQuotes.computeIfAbsent(deployed, type -> new AtomicBoolean());
    if (isStored.get()) {
      wf.step(deployed.getSimpleName(), deployed, step -> null);
    } else {
      wf.step(deployed.getSimpleName(), Quote.class, step -> {
        isStored.set(true);
        return new Quote(4200, "tea");
      });
    }
  }

  @Test
  void aRenamedFieldOfAChildsResultWarns() {
    node = TestNode.start(Host.builder()
        .workflow(WorkflowType.of("Quote", String.class, Quote.class).define((wf, input) -> new Quote(4200, "tea")))
        .workflow(ORDER.define((wf, input) -> wf.child("quote", WorkflowType.of("Quote", String.class, Renamed.class), "").note())));
    var run = node.client().workflow(ORDER, "1");
    run.run("");
    String warnings = run.status().warnings().toString();
    assertTrue(warnings.contains("FIELD_NOT_RESTORED, message=the stored result of the operation \"quote\" has the field \"amount\""), warnings);
  }

  @Test
  void aCaughtErrorOfAStoredResultBlocksTheRun() {
    AtomicBoolean hasFallenBack = new AtomicBoolean();
    node = TestNode.start(charging(String.class, "secret", hasFallenBack));
    var run = node.client().workflow(ORDER, "1");
    run.signalWithStart(Signal.of("note", String.class), "text", "");
    node.settle();
    String warnings = run.status().warnings().toString();
    assertTrue(warnings.contains("VALUE_NOT_RESTORED, message=the signal \"note\" does not fit its type"), warnings);

    node.deploy(charging(Integer.class, 0, hasFallenBack));
    run.signal(Signal.of("go", String.class), "");
    CallException blocked = assertThrows(CallException.class, run::result);
    assertEquals("RUN_BLOCKED", blocked.reason());
    assertTrue(blocked.getMessage().contains("the stored result of the step \"charge\" does not fit its type"), blocked.getMessage());
    assertFalse(blocked.getMessage().contains("secret"));

    node.deploy(charging(String.class, "", hasFallenBack));
    node.advance(Duration.ofMinutes(10));
    run.result();
    assertFalse(hasFallenBack.get());
  }

  private static <T> Host.Builder charging(Class<T> type, T result, AtomicBoolean hasFallenBack) {
    return Host.builder().workflow(ORDER.define((wf, input) -> {
      // This warning has the same reason, and must not suppress the blocking notice.
      assertThrows(IllegalArgumentException.class, () -> wf.signal(Signal.of("note", Integer.class)));
      try {
        wf.step("charge", type, step -> result);
      } catch (RuntimeException e) {
        wf.step("fallback", step -> hasFallenBack.set(true));
      }
      return wf.signal(Signal.of("go", String.class));
    }));
  }

  static final class Ticket {
    public UUID id = UUID.randomUUID();

    public long getAge() {
      return System.nanoTime();
    }
  }

  static final class Unwritable {
    public int getSize() {
      throw new IllegalStateException();
    }
  }

  @Test
  void aGeneratedDefaultOfAnInputOrASignalWarns() {
    node = TestNode.start(Host.builder().workflow(WorkflowType.of("Desk", Ticket.class, String.class).define((wf, input) -> {
      wf.signal(Signal.of("odd", Unwritable.class));
      return "" + wf.signal(Signal.of("next", Ticket.class)).id;
    })));
    Map<String, Object> complete = Map.of("id", UUID.randomUUID().toString());
    assertEquals("[]", deskWarnings("complete", complete, complete));
    assertTrue(deskWarnings("input", Map.of(), complete).contains("UNSTABLE_DEFAULT, message=the input lacks the field \"id\""));
    assertTrue(deskWarnings("signal", complete, Map.of()).contains("UNSTABLE_DEFAULT, message=the signal \"next\" lacks the field \"id\""));
  }

  private String deskWarnings(String id, Object input, Object signal) {
    var run = node.client().workflow(WorkflowType.of("Desk", Object.class, String.class), id);
    run.start(input);
    run.signal(Signal.of("odd", Object.class), Map.of());
    run.signal(Signal.of("next", Object.class), signal);
    run.result();
    return run.status().warnings().toString();
  }

  private WorkflowRun<String, String> start(WorkflowDefinition.Body<String, String> function) {
    node = TestNode.startAlwaysReplaying(Host.builder().workflow(ORDER.define(function)));
    WorkflowRun<String, String> run = node.client().workflow(ORDER, "1");
    run.start("");
    return run;
  }
}
