package io.callboard.sdk.internal;

import io.callboard.host.v1.Decline;
import io.callboard.host.v1.HostFrame;
import io.callboard.host.v1.TurnRun;
import java.util.HashSet;
import java.util.Set;

/**
 * Enforces a host's concurrency limit across the sessions whose Welcome has {@code strict_limit}. It is used only on
 * the event loop.
 */
public final class StrictLimit {
  private final Set<HostSession> sessions = new HashSet<>();
  private boolean wasFull;

  /** Creates the state of one host. */
  public StrictLimit() {}

  /** Returns false if the session must decline its next run. */
  boolean admit(HostSession session, int limit) {
    sessions.removeIf(HostSession::isClosed);
    sessions.add(session);
    boolean isFull = sessions.stream().mapToInt(HostSession::turnCount).sum() >= limit;
    // The node whose turn has just ended is always the first to send another. Decline one more run after being full,
    // so that the other nodes get the same chance.
    boolean admitted = !isFull && !wasFull;
    wasFull = isFull;
    return admitted;
  }

  static HostFrame decline(TurnRun run) {
    Decline.Builder decline = Decline.newBuilder();
    run.getTurnsList().forEach(turn -> decline.addTurnIds(turn.getTurnId()));
    return HostFrame.newBuilder().setDecline(decline).build();
  }
}
