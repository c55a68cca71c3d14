package io.callboard.sdk.samples;

import io.callboard.sdk.ActorQuery;
import io.callboard.sdk.Client;
import io.callboard.sdk.EndedTurn;
import io.callboard.sdk.Trace;
import io.callboard.sdk.TraceQuery;
import java.time.Duration;

/** The README's inspection samples. */
final class Watching {
  private Watching() {}

  static void watch(Client client) {
    client.actors().list(ActorQuery.of("Counter").onlyStuck()).forEach(stuck -> System.out.println(stuck.running()));
    client.failures("Counter").turns().forEach(turn -> System.out.println(turn.stackTrace()));
    try (Trace trace = client.trace(TraceQuery.of("Counter").slowerThan(Duration.ofMillis(50)))) {
      for (EndedTurn turn : trace) {
        System.out.println(turn.actor() + " " + turn.action() + " " + turn.hostTime());
      }
    }
  }
}
