package io.callboard.sdk.samples;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.Host;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.Signal;
import io.callboard.sdk.StepOptions;
import io.callboard.sdk.WorkflowDefinition;
import io.callboard.sdk.WorkflowRun;
import io.callboard.sdk.WorkflowType;
import io.callboard.sdk.support.RealNode;
import io.callboard.sdk.testkit.TestNode;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The README's workflow, on a real node with a test clock. */
@Timeout(RealNode.TIMEOUT_S)
class OnboardingTest {
  /** Represents an external service. */
  record Crm(Set<String> emails) {
    String create(String email) {
      emails.add(email);
      return "account-" + email;
    }

    void delete(String email) {
      emails.remove(email);
    }
  }

  static final Action<Integer, Void> ADD = Action.json("add", Integer.class, Void.class);
  static final JsonActor<Integer> WALLET =
      JsonActor.define("Wallet", Integer.class)
          .initial(() -> 0)
          .action(ADD, (context, amount) -> {
            context.update(total -> total + amount);
            return context.reply(null);
          })
          .build();

  static final Signal<Void> APPROVED = Signal.of("approved", Void.class);
  static final WorkflowType<String, String> ONBOARD = WorkflowType.of("Onboard", String.class, String.class).withSignals(APPROVED);

  static WorkflowDefinition<String, String> onboard(Crm crm) {
    return ONBOARD.define((wf, email) -> {
      var undoable = StepOptions.of(String.class).withUndo((created, step) -> crm.delete(email));
      String account = wf.step("create", undoable, step -> crm.create(email));
      wf.call("credit", ActorId.of("Wallet", account).action(ADD).with(10));
      if (wf.signal(APPROVED, Duration.ofDays(7)).isEmpty()) {
        throw new ActorError(ErrorCode.ABORTED, "NOT_APPROVED", "Nobody approved the account");
      }
      wf.sleep("trial", Duration.ofDays(30));
      return account;
    });
  }

  private final Crm crm = new Crm(ConcurrentHashMap.newKeySet());

  @Test
  void anApprovedAccountIsCreditedOnceAndFinishesItsTrial() {
    try (TestNode node = TestNode.start(Host.builder().actor(WALLET).workflow(onboard(crm)))) {
      WorkflowRun<String, String> run = node.client().workflow(ONBOARD, "ada");
      run.start("ada");
      run.signal(APPROVED, null);
      node.advance(Duration.ofDays(31));
      assertEquals("account-ada", run.result());
      assertEquals(10, node.state(WALLET, "account-ada"));
    }
  }

  @Test
  void anAccountThatNobodyApprovesIsDeleted() {
    try (TestNode node = TestNode.start(Host.builder().actor(WALLET).workflow(onboard(crm)))) {
      WorkflowRun<String, String> run = node.client().workflow(ONBOARD, "bob");
      run.start("bob");
      node.advance(Duration.ofDays(6));
      assertEquals("approved", run.status().waiting().get(0).name());
      assertEquals(Set.of("bob"), crm.emails());
      node.advance(Duration.ofDays(2));
      assertEquals("NOT_APPROVED", assertThrows(ActorError.class, run::result).reason());
      assertEquals(Set.of(), crm.emails());
    }
  }
}
