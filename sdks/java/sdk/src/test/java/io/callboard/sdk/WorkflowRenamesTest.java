package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestNode;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.IntStream;
import javax.tools.ToolProvider;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Tests on a real node that a run warns after a deploy has renamed a field or an exception's class, and only then. */
@Timeout(RealNode.TIMEOUT_S)
class WorkflowRenamesTest {
  private static final WorkflowType<String, String> PAY = WorkflowType.of("Pay", String.class, String.class);
  private static final WorkflowType<String, String> CHARGE = WorkflowType.of("Charge", String.class, String.class);
  private static final Signal<String> GO = Signal.of("go", String.class);
  private static final StepOptions<String> ONCE = StepOptions.of(String.class).withRetry(RetryPolicy.DEFAULT.withAttempts(1));
  private static final String AMOUNT = "public int amount = 42;";

  @TempDir Path folder;
  private TestNode node;
  private int runs;

  @BeforeEach
  void start() {
    node = TestNode.start(Host.builder().workflow(PAY.define((wf, input) -> input)));
  }

  @AfterEach
  void stop() {
    node.close();
  }

  record Charge(String chargeId) {}

  record Renamed(String paymentId) {}

  @Test
  void aRenamedFieldOfAnInputOrASignalWarnsOnlyAfterADeploy() {
    assertContains("FIELD_NOT_RESTORED, message=the input has the field \"chargeId\"",
        receive(receiving(Charge.class, Charge.class), receiving(Renamed.class, Charge.class)));
    assertContains("FIELD_NOT_RESTORED, message=the signal \"charged\" has the field \"chargeId\"",
        receive(receiving(Renamed.class, Charge.class), receiving(Renamed.class, Renamed.class)));
    assertEquals("[]", receive(receiving(Renamed.class, Renamed.class), receiving(Renamed.class, Renamed.class)));
  }

  record Order(String item) {}

  record Gift(String item, boolean gift) {}

  record Extended(String item, int extra0, int absent) {}

  @Test
  void onlyARemovedFieldOfAnInputOrASignalWarns() {
    Map<String, Object> sent = new TreeMap<>(Map.of("item", "tea", "gift", true));
    IntStream.range(0, 40).forEach(i -> sent.put("extra" + i, 1));
    assertContains("FIELD_NOT_RESTORED, message=the input has the field \"gift\"",
        receive(sent, receiving(Gift.class, Order.class), receiving(Order.class, Order.class)));
    assertContains("FIELD_NOT_RESTORED, message=the signal \"charged\" has the field \"gift\"",
        receive(sent, receiving(Order.class, Gift.class), receiving(Order.class, Order.class)));
    assertEquals("[]", receive(sent, receiving(Order.class, Order.class), receiving(Order.class, Order.class)));
    assertEquals("[]", receive(sent, receiving(Order.class, Order.class), receiving(Extended.class, Extended.class)));
  }

  @Test
  void onlyARemovedFieldOfAChildsResultWarns() {
    assertContains("the result of a call or a child has the field \"gift\"", receive(asking(Gift.class), asking(Order.class)));
    assertEquals("[]", receive(asking(Order.class), asking(Order.class)));
  }

  private static Host.Builder asking(Class<?> result) {
    return Host.builder()
        .workflow(WorkflowType.of("Quote", String.class, Gift.class).define((wf, input) -> new Gift("tea", true)))
        .workflow(WorkflowType.of("Flow", Object.class, String.class).define((wf, input) -> {
          wf.child("quote", WorkflowType.of("Quote", String.class, result), "");
          wf.signal(Signal.of("charged", Object.class));
          return wf.signal(GO);
        }));
  }

  private static <I> Host.Builder receiving(Class<I> input, Class<?> signal) {
    return Host.builder().workflow(WorkflowType.of("Flow", input, String.class).define((wf, value) -> {
      wf.scope("first").signal(Signal.of("charged", signal));
      return wf.signal(GO);
    }));
  }

  private String receive(Host.Builder before, Host.Builder after) {
    return receive(Map.of("chargeId", "c1"), before, after);
  }

  private String receive(Map<String, Object> sent, Host.Builder before, Host.Builder after) {
    node.deploy(before);
    var run = node.client().workflow(WorkflowType.of("Flow", Object.class, String.class), "" + runs++);
    run.start(sent);
    run.signal(Signal.of("charged", Object.class), sent);
    node.settle();
    node.deploy(after);
    run.signal(GO, "");
    run.result();
    return run.status().warnings().toString();
  }

  @Test
  void aRenamedOrMovedClassWarns() throws Exception {
    Class<?> declined = compile("shop.Declined", true, AMOUNT);
    Class<?> refused = compile("shop.Refused", true, AMOUNT);
    String warning = "ERROR_NOT_RESTORED, message=a stored exception has the class shop.Declined, which the code no longer has";
    assertEquals("42[]", replay("step", declined, declined));
    assertContains(warning, replay("step", declined, refused));
    assertContains(warning, replay("child", declined, refused));
    assertContains(warning, replay("step", declined, compile("billing.Declined", true, AMOUNT)));
    assertContains(warning, replay("cause", compile("shop.Declined", false, AMOUNT), compile("shop.Refused", false, AMOUNT)));
  }

  @Test
  void onlyARenamedFieldOfAnExceptionWarns() throws Exception {
    for (String source : new String[] {"step", "cause"}) {
      boolean isActorError = source.equals("step");
      Class<?> before = compile("shop.Declined", isActorError, AMOUNT + "int tax = 1;");
      assertContains("ERROR_NOT_RESTORED, message=a stored exception has the field Declined.tax,",
          replay(source, before, compile("shop.Declined", isActorError, AMOUNT + "int vat;")));
      assertEquals("42[]", replay(source, before, compile("shop.Declined", isActorError, AMOUNT + "int tax, fee;")));
      assertEquals("42[]", replay(source, before, compile("shop.Declined", isActorError, AMOUNT)));
    }
  }

  @Test
  void aFieldThatIsTooLargeDoesNotCountAsAdded() throws Exception {
    Class<?> large = compile("shop.Declined", true, AMOUNT + "String body = \"x \".repeat(10_000);");
    assertContains("differs from the original in Declined.body", replay("step", large, large));
  }

  @Test
  void aClassThatTheHostNeverHadDoesNotWarn() throws Exception {
    Class<?> declined = compile("shop.Declined", true, AMOUNT);
    node.deploy(paying(declined));
    assertEquals("other[]", finish(begin("step")));

    // The second host has neither the child's workflow nor its class.
    deploy(declined);
    var run = begin("child");
    node.deploy(Host.builder().workflow(payment(Void.class)));
    assertEquals("other[]", finish(run));
  }

  /** Compiles one version of an exception's class for a class loader of its own. */
  private Class<?> compile(String name, boolean isActorError, String fields) throws Exception {
    String[] parts = name.split("\\.");
    String source = "package %s; import io.callboard.sdk.*; public class %s extends %s { %s public %2$s() { super(%s\"declined\"); } }"
        .formatted(parts[0], parts[1], isActorError ? "ActorError" : "Exception", fields, isActorError ? "ErrorCode.ABORTED, \"DECLINED\", " : "");
    Path classes = Files.createTempDirectory(folder, "version");
    Path file = Files.writeString(classes.resolve(parts[1] + ".java"), source);
    assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "-proc:none", "-d", classes.toString(), file.toString()));
    return new URLClassLoader(new URL[] {classes.toUri().toURL()}, getClass().getClassLoader()).loadClass(name);
  }

  private static String charge(Workflow<String> wf, Class<?> type) {
    return wf.step("charge", ONCE, step -> {
      throw (Exception) type.getConstructor().newInstance();
    });
  }

  /** Returns the amount if the exception has the given class, as a catch clause for that class would. */
  private static WorkflowDefinition<String, String> payment(Class<?> type) {
    return PAY.define((wf, source) -> {
      try {
        return source.equals("child") ? wf.child("charge", CHARGE, "") : charge(wf, type);
      } catch (ActorError e) {
        Throwable own = source.equals("cause") ? e.getCause() : e;
        wf.signal(GO);
        return type.isInstance(own) ? type.getField("amount").get(own).toString() : "other";
      }
    });
  }

  private static Host.Builder paying(Class<?> type) {
    return Host.builder().workflow(payment(type)).workflow(CHARGE.define((wf, input) -> charge(wf, type)));
  }

  /** A host loads classes with the context class loader of the thread that starts it. */
  private void deploy(Class<?> type) {
    ClassLoader usual = Thread.currentThread().getContextClassLoader();
    Thread.currentThread().setContextClassLoader(type.getClassLoader());
    try {
      node.deploy(paying(type));
    } finally {
      Thread.currentThread().setContextClassLoader(usual);
    }
  }

  /** Returns the result and the warnings of a run that stores an exception of one class, and is replayed with another. */
  private String replay(String source, Class<?> before, Class<?> after) {
    deploy(before);
    var run = begin(source);
    deploy(after);
    return finish(run);
  }

  private WorkflowRun<String, String> begin(String source) {
    var run = node.client().workflow(PAY, "" + runs++);
    run.start(source);
    node.settle();
    return run;
  }

  private static String finish(WorkflowRun<String, String> run) {
    run.signal(GO, "");
    return run.result() + run.status().warnings();
  }

  private static void assertContains(String part, String text) {
    assertTrue(text.contains(part), text);
  }
}
