package io.callboard.sdk.samples;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.Context;

/** The README's example of emitting to a sink. tests/languages/java runs the same call against a real sink. */
final class Shipping {
  record Shipment(String order) {}

  static final Action<Shipment, Void> EMIT = Action.json("emit", Shipment.class, Void.class);

  static void ship(Context<?> context) {
    context.tell(ActorId.of("sink.shipments").action(EMIT).with(new Shipment(context.self().key())));
  }

  private Shipping() {}
}
