package io.callboard.sdk;

import static io.callboard.sdk.support.Alarms.RING;
import static io.callboard.sdk.support.Errors.assertFails;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.google.protobuf.Empty;
import io.callboard.host.v1.Welcome;
import io.callboard.sdk.support.Alarms;
import io.callboard.sdk.support.FakeNode;
import io.callboard.sdk.testkit.TestKit;
import java.time.Duration;
import java.util.List;
import matrix.internal.InternalProto;
import org.junit.jupiter.api.Test;

/** Tests internal actions in the test kit, and against a node that does not support them. */
class InternalActionsTest {
  private static final Action<Empty, Empty> PAY = rpc("Pay");
  private static final Action<Empty, Empty> REFUND = rpc("Refund");

  private static Action<Empty, Empty> rpc(String name) {
    return Action.protobuf(name, Empty.getDefaultInstance(), Empty.getDefaultInstance());
  }

  static final class Wallet implements Actor<Void> {
    @Override
    public ActorDefinition<Wallet, Void> definition() {
      return ActorDefinition.<Wallet, Void>builder("Wallet", Codecs.json(Void.class))
          .service("matrix.internal.Wallet", InternalProto.getDescriptor())
          .action(PAY, (wallet, context, empty) -> Reply.of(empty))
          .action(REFUND, (wallet, context, empty) -> Reply.of(empty))
          .build();
    }
  }

  @Test
  void theProtoOptionMakesAnActionInternal() {
    TestKit<Void> kit = TestKit.of(Wallet::new, "w");
    kit.call(PAY, Empty.getDefaultInstance());
    CallException refused = assertThrows(CallException.class, () -> kit.call(REFUND, Empty.getDefaultInstance()));
    assertEquals(ErrorCode.PERMISSION_DENIED, refused.code());
  }

  @Test
  void actorsAndChannelsReachAnInternalActionAndOtherSettingsKeepItInternal() {
    Channel<String> news = new Channel<>("news", Codecs.json(String.class));
    Action<Void, Void> relay = Action.json("relay", Void.class, Void.class);
    ActorId alarms = ActorId.of("Alarms", "a");
    JsonActor<Void> other =
        JsonActor.define("Other", Void.class)
            .action(
                relay,
                (context, none) -> {
                  context.tell(alarms.action(RING).with("told"));
                  return Reply.of(context.call(alarms, RING, "asked"));
                })
            .build();
    var type = Alarms.define().internal(RING).retry(RING, RetryPolicy.DEFAULT).turnTimeout(RING, Duration.ofMinutes(1));
    TestKit<Alarms.Rung> kit = TestKit.of(type.channel(news, RING).build(), "a");
    assertFails("PERMISSION_DENIED", () -> kit.call(alarms, RING, "outside"));
    kit.add(other, "o").call(relay, null);
    kit.publish(news, "published");
    assertEquals(List.of("none:asked", "none:told", "none:published"), kit.state().calls());
  }

  @Test
  void internalActionsAreNotRegisteredWithANodeOfProtocol10() throws Exception {
    try (FakeNode node = new FakeNode();
        Host host = node.hostBuilder().actor(Wallet::new).start()) {
      assertFalse(node.registersAfter(Welcome.newBuilder().setProtocolMajor(1)));
      assertFails("PROTOCOL_VERSION", () -> host.awaitReady(FakeNode.TIMEOUT), "Wallet.Refund");
    }
  }
}
