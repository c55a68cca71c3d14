package io.callboard.examples.ordersaga;

import io.callboard.sdk.Host;

/** Hosts the payment actor on the node at CALLBOARD_SERVER until the process is stopped. */
public final class Main {
  private Main() {}

  /**
   * Runs the host.
   *
   * @param arguments none
   */
  public static void main(String[] arguments) {
    Host.builder().actor(Payment.ACTOR).start().awaitShutdown();
  }
}
