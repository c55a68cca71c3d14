package io.callboard.sdk;

import static io.callboard.sdk.support.Errors.assertFails;
import static org.junit.jupiter.api.Assertions.assertEquals;

import com.google.protobuf.ByteString;
import com.google.protobuf.BytesValue;
import com.google.protobuf.Message;
import io.callboard.sdk.internal.ProtobufCodec;
import io.callboard.sdk.testkit.TestKit;
import java.util.List;
import java.util.function.UnaryOperator;
import matrix.versions.Versions.Bare;
import matrix.versions.Versions.Either;
import matrix.versions.Versions.Lists;
import matrix.versions.Versions.Narrow;
import matrix.versions.Versions.Renumbered;
import matrix.versions.Versions.Text;
import matrix.versions.Versions.Wide;
import org.junit.jupiter.api.Test;

/** A protobuf state that was written with another schema is migrated from its bytes, or refused. */
class MigrationTest {
  private static final Action<Void, Void> LOOK = Action.json("look", Void.class, Void.class);
  private static final Action<Void, Void> CHECK = Action.json("$check", Void.class, Void.class);
  private static final Text TEXT = Text.newBuilder().setPrice("12").setTitle("Chair").build();
  private static final Wide WIDE = Wide.newBuilder().setPrice(-12).setTitle("Chair").build();

  /** Returns a kit whose stored state has the bytes of {@code stored} and the type name of the current message. */
  private static <S extends Message> TestKit<S> kit(Message stored, S today, UnaryOperator<JsonActor.Builder<S>> version) {
    JsonActor.Builder<S> actor =
        JsonActor.define("Item", Codecs.protobuf(today)).initial(() -> today).action(LOOK, (context, none) -> context.reply((Void) null));
    return TestKit.of(version.apply(actor).build(), "a")
        .withStored(ProtobufCodec.payload(today).toBuilder().setData(stored.toByteString()).build());
  }

  private static void assertRefused(String said, TestKit<?> kit, Action<Void, Void> action) {
    assertFails("STATE_UNREADABLE", () -> kit.call(action, null), said);
  }

  @Test
  void aMessageThatWouldBeMisreadIsRefused() {
    record Case(Message stored, Message today, String said) {}
    List<Case> cases =
        List.of(
            new Case(TEXT, Wide.getDefaultInstance(), "state.price is stored with another type"),
            new Case(Text.newBuilder().setPart(TEXT).build(), Wide.getDefaultInstance(), "state.part.price is stored with another type"),
            new Case(Wide.newBuilder().setPrice(1L << 40).build(), Narrow.getDefaultInstance(), "state.price has a stored value"),
            new Case(BytesValue.of(ByteString.copyFrom(new byte[] {-1})), Text.getDefaultInstance(), "state.price has a stored value"),
            new Case(Lists.newBuilder().addTitles("a").addTitles("b").build(), Wide.getDefaultInstance(), "stored as a list"),
            new Case(WIDE, Either.getDefaultInstance(), "price and title, which share a oneof"),
            new Case(WIDE, Renumbered.getDefaultInstance(), "may be price now"));
    for (Case one : cases) {
      // This migration converts JSON states, and leaves protobuf states unchanged.
      TestKit<Message> kit = kit(one.stored(), one.today(), actor -> actor.messageVersion(1, (json, version) -> one.today()));
      assertRefused(one.said(), kit, LOOK);
      assertRefused("Migration.fromBytes", kit, LOOK);
      assertRefused("", kit(one.stored(), one.today(), actor -> actor), CHECK);
    }
  }

  @Test
  void aCompatibleMessageIsRead() {
    TestKit<Narrow> narrow = kit(WIDE, Narrow.getDefaultInstance(), actor -> actor.messageVersion(1, (json, version) -> null));
    narrow.call(CHECK, null);
    assertEquals(-12, narrow.state().getPrice());
    TestKit<Lists> lists = kit(WIDE, Lists.getDefaultInstance(), actor -> actor.messageVersion(1, (json, version) -> null));
    lists.call(CHECK, null);
    assertEquals(List.of("Chair"), lists.state().getTitlesList());
  }

  @Test
  void aMigrationOfBytesGetsTheStateAsItWasWritten() {
    Migration.FromBytes convert =
        (bytes, version) -> {
          Text old = Text.parseFrom(bytes);
          return Wide.newBuilder().setPrice(Long.parseLong(old.getPrice())).setTitle(old.getTitle()).build();
        };
    TestKit<Wide> kit = kit(TEXT, Wide.getDefaultInstance(), actor -> actor.bytesVersion(1, convert));
    kit.call(CHECK, null);
    assertEquals(WIDE.toBuilder().setPrice(12).build(), kit.state());
    TestKit<Wide> wrong = kit(TEXT, Wide.getDefaultInstance(), actor -> actor.bytesVersion(1, (bytes, version) -> Wide.parseFrom(bytes)));
    assertRefused("state.price is stored with another type", wrong, LOOK);
  }

  @Test
  void aCheckNamesARemovedFieldWhoseNumberIsNotReserved() {
    TestKit<Bare> kit = kit(WIDE, Bare.getDefaultInstance(), actor -> actor);
    kit.call(LOOK, null);
    assertRefused("field 2 of state", kit, CHECK);
  }
}
