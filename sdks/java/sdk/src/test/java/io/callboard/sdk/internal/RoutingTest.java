package io.callboard.sdk.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.gateway.v1.NodeIdentity;
import io.callboard.gateway.v1.Routes;
import io.callboard.type.v1.ActorId;
import java.util.List;
import org.junit.jupiter.api.Test;

class RoutingTest {
  private static final ActorId ACTOR = ActorId.newBuilder().setSystem("default").setType("T").setKey("T").build();

  private final RouteTable table = new RouteTable();

  /** Sends routes from node 1. The addresses belong to the nodes 1, 2 and so on. */
  private void update(String cluster, List<String> addresses, String type, Long... owners) {
    Routes.Builder changes = Routes.newBuilder();
    changes.addTypesBuilder().setSystem("default").setType(type).addAllOwners(List.of(owners));
    for (int i = 0; i < addresses.size(); i++) {
      changes.addNodesBuilder().setNodeId(i + 1).setAddress(addresses.get(i));
    }
    table.update(NodeIdentity.newBuilder().setClusterId(cluster).setNodeId(1).build(), changes.build());
  }

  /** The shards come from the xxHash C library. The keys cover each length class of XXH3. */
  @Test
  void shardsMatchTheReferenceHash() {
    assertEquals(958, RouteTable.shard("a".repeat(1), 1009));
    assertEquals(717, RouteTable.shard("é".repeat(1), 1009));
    assertEquals(760, RouteTable.shard("🎉".repeat(2), 1009));
    assertEquals(745, RouteTable.shard("key".repeat(5), 1009));
    assertEquals(493, RouteTable.shard("key".repeat(6), 1009));
    assertEquals(119, RouteTable.shard("ab".repeat(64), 1009));
    assertEquals(336, RouteTable.shard("key".repeat(43), 1009));
    assertEquals(114, RouteTable.shard("key".repeat(80), 1009));
    assertEquals(31, RouteTable.shard("k".repeat(241), 1009));
    assertEquals(402, RouteTable.shard("aé-".repeat(128), 1009));
  }

  @Test
  void anEmptySystemAndKeyHaveDefaults() {
    assertEquals(ACTOR, RouteTable.canonical(ActorId.newBuilder().setType("T").build()));
  }

  @Test
  void onlyOtherNodesWithTheirOwnAddressAreUsed() {
    for (long owner = 0; owner < 7; owner++) {
      update("c", List.of("a", "b", "", "shared", "shared"), "T", owner);
      assertEquals(owner == 2 ? new RouteTable.Node("c", 2, "b") : null, table.owner(ACTOR));
    }
  }

  @Test
  void anUpdateReplacesTheNodesAndKeepsOtherTypes() {
    update("c", List.of("a", "b"), "T", 2L);
    assertNull(table.owner(ACTOR.toBuilder().setSystem("other").build()));
    for (String cluster : List.of("c", "new")) {
      RouteTable.Node old = table.owner(ACTOR);
      assertTrue(table.hasNode(old));
      update(cluster, List.of("a", "moved"), "U", 2L);
      assertEquals(new RouteTable.Node(cluster, 2, "moved"), table.owner(ACTOR));
      assertFalse(table.hasNode(old));
    }
    update("new", List.of("a", "moved"), "T");
    assertNull(table.owner(ACTOR));
  }

  @Test
  void aCooldownDoublesToAMinuteUntilItIsReset() {
    Cooldown cooldown = new Cooldown();
    for (int round = 0; round < 2; round++) {
      for (long seconds : List.of(1, 2, 4, 8, 16, 32, 60, 60)) {
        cooldown.start(0);
        assertFalse(cooldown.isOver(seconds * 500_000_000));
        assertTrue(cooldown.isOver(seconds * 1_000_000_000));
      }
      cooldown.reset();
    }
  }

  @Test
  void routingIsOnUnlessTheOptionOrTheVariableTurnsItOff() {
    assertTrue(Environment.routing(null, name -> null));
    List.of("", " ", "on", "TRUE", "1", "yes").forEach(value -> assertTrue(Environment.routing(null, name -> value)));
    List.of(" Off\r", "false", "0", "NO").forEach(value -> assertFalse(Environment.routing(null, name -> value)));
    assertTrue(Environment.routing(true, name -> "off"));
    assertFalse(Environment.routing(false, name -> "on"));
    Exception invalid = assertThrows(IllegalArgumentException.class, () -> Environment.routing(null, name -> "maybe"));
    assertTrue(invalid.getMessage().contains("CALLBOARD_ROUTING"));
  }
}
