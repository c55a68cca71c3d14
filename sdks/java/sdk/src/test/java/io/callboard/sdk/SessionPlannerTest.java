package io.callboard.sdk;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.internal.SessionPlanner;
import io.callboard.sdk.internal.SessionPlanner.Member;
import java.util.List;
import java.util.Set;
import org.junit.jupiter.api.Test;

/** Tests which nodes a host serves, and through which addresses. */
class SessionPlannerTest {
  private static final List<Member> CLUSTER =
      List.of(new Member(1, "a:1"), new Member(2, "b:1"), new Member(3, "c:1"));

  @Test
  void aHostConnectsToConfiguredAndDiscoveredNodes() {
    SessionPlanner planner = new SessionPlanner(List.of("a:1", "x:1"), true);
    assertEquals(Set.of("a:1", "x:1"), planner.wanted());
    assertTrue(planner.welcomed("a:1", 1, CLUSTER));
    assertEquals(Set.of("a:1", "b:1", "c:1", "x:1"), planner.wanted());
  }

  @Test
  void aSidecarHostConnectsOnlyToTheConfiguredNode() {
    SessionPlanner planner = new SessionPlanner(List.of("a:1"), false);
    planner.welcomed("a:1", 1, CLUSTER);
    planner.topology(9, CLUSTER);
    assertEquals(Set.of("a:1"), planner.wanted());
  }

  @Test
  void aNodeHasOneSessionAndItsOtherAddressesAreFallbacks() {
    SessionPlanner planner = new SessionPlanner(List.of("public:1"), true);
    planner.welcomed("public:1", 1, CLUSTER);
    assertEquals(Set.of("b:1", "c:1", "public:1"), planner.wanted());
    assertFalse(planner.welcomed("a:1", 1, CLUSTER));
    planner.closed("public:1");
    assertEquals(Set.of("b:1", "c:1", "public:1"), planner.wanted(), "the name that worked is tried first");
    planner.failed("public:1");
    assertEquals(Set.of("a:1", "b:1", "c:1", "public:1"), planner.wanted());
    assertTrue(planner.welcomed("a:1", 1, CLUSTER));
    assertEquals(Set.of("a:1", "b:1", "c:1"), planner.wanted());
  }

  @Test
  void aNodeWhoseAddressIsTakenOverIsReachedAtItsOwnAddress() {
    SessionPlanner planner = new SessionPlanner(List.of("balancer:1"), true);
    planner.welcomed("balancer:1", 2, CLUSTER);
    planner.welcomed("a:1", 1, CLUSTER);
    assertEquals(Set.of("a:1", "balancer:1", "c:1"), planner.wanted());
    planner.closed("balancer:1");
    assertFalse(planner.welcomed("balancer:1", 1, CLUSTER));
    assertEquals(Set.of("a:1", "b:1", "c:1"), planner.wanted());
  }

  @Test
  void aTopologyReplacesTheMembershipAndStaleUpdatesAreIgnored() {
    SessionPlanner planner = new SessionPlanner(List.of("a:1"), true);
    planner.welcomed("a:1", 1, CLUSTER);
    planner.topology(7, List.of(new Member(1, "a:1"), new Member(3, "c:2")));
    assertEquals(Set.of("a:1", "c:2"), planner.wanted());
    planner.topology(6, CLUSTER);
    planner.welcomed("c:2", 3, CLUSTER);
    assertEquals(Set.of("a:1", "c:2"), planner.wanted());
    planner.topology(8, CLUSTER);
    assertEquals(Set.of("a:1", "b:1", "c:2"), planner.wanted(), "a session that works is kept");
  }

  @Test
  void aHostThatLostEveryNodeUsesTheFirstMembershipItReceives() {
    SessionPlanner planner = new SessionPlanner(List.of("a:1"), true);
    planner.welcomed("a:1", 1, CLUSTER);
    planner.topology(40, CLUSTER);
    planner.closed("a:1");
    assertEquals(Set.of("a:1", "b:1", "c:1"), planner.wanted());
    planner.welcomed("a:1", 1, List.of(new Member(1, "a:1")));
    assertEquals(Set.of("a:1"), planner.wanted());
    planner.topology(2, List.of(new Member(1, "a:1"), new Member(2, "d:1")));
    assertEquals(Set.of("a:1", "d:1"), planner.wanted());
  }

  @Test
  void aListWithoutNodesAndNodesWithoutAnAddressChangeNothing() {
    SessionPlanner planner = new SessionPlanner(List.of("a:1"), true);
    planner.welcomed("a:1", 1, List.of(new Member(2, ""), new Member(3, "c:1")));
    planner.topology(3, List.of());
    assertEquals(Set.of("a:1", "c:1"), planner.wanted());
  }
}
