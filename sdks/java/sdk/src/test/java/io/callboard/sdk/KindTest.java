package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.internal.Wire;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Tests the alias {@link Kind#KEYED}. */
class KindTest {
  @Test
  void bothBuildersRegisterKeyedAsUnnamed() {
    var json = JsonActor.define("T", Void.class).kind(Kind.NAMED).kind(Kind.KEYED).build().definition();
    var plain = ActorDefinition.builder("T", Codecs.json(Void.class)).kind(Kind.NAMED).kind(Kind.KEYED).build();
    assertEquals(io.callboard.type.v1.Kind.KIND_UNNAMED, Wire.definition(json, ActorSettings.NONE).getKind());
    assertEquals(io.callboard.type.v1.Kind.KIND_UNNAMED, Wire.definition(plain, ActorSettings.NONE).getKind());
  }

  @Test
  void theAliasAddsNoEnumConstant() {
    assertEquals(List.of(Kind.UNNAMED, Kind.NAMED, Kind.POOLED), List.of(Kind.values()));
    // A switch expression without a default compiles only while it covers every constant.
    boolean keyed =
        switch (Kind.KEYED) {
          case UNNAMED -> true;
          case NAMED, POOLED -> false;
        };
    assertTrue(keyed);
  }
}
