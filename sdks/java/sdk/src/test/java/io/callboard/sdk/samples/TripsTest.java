package io.callboard.sdk.samples;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.SagaStatus;
import io.callboard.sdk.samples.Trips.Stock;
import io.callboard.sdk.samples.Trips.Trip;
import io.callboard.sdk.testkit.Effect;
import io.callboard.sdk.testkit.Fault;
import io.callboard.sdk.testkit.TestKit;
import java.time.Duration;
import java.util.Set;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** Tests the README's saga. */
class TripsTest {
  private final TestKit<Trips.State> kit = TestKit.of(Trips.TRIPS, "t1");
  private final TestKit<Stock> hotel = kit.add(Trips.stock("Hotel", 10), "Ritz");
  private final TestKit<Stock> flight = kit.add(Trips.stock("Flight", 10), "LH1");

  private SagaStatus book() {
    kit.call(Trips.BOOK, new Trip("t1", "Ritz", "LH1"));
    kit.clock().advance(Duration.ofMinutes(5));
    return Trips.SAGA.status(kit.state()).orElseThrow();
  }

  private static boolean isFlightCall(Effect call, String action) {
    return call.target().type().equals("Flight") && call.action().equals(action);
  }

  @Test
  void aTripReservesARoomAndASeat() {
    assertEquals(SagaStatus.DONE, book());
    assertEquals(new Stock(9, Set.of("t1")), hotel.state());
    assertEquals(new Stock(9, Set.of("t1")), flight.state());
  }

  /** With CRASHED_HOST the seat is never reserved. With AFTER_COMMIT it is, but every reply is lost. */
  @ParameterizedTest
  @EnumSource(names = {"CRASHED_HOST", "AFTER_COMMIT"})
  void compensatingAStepThatKeptFailingReleasesOnlyWhatItReserved(Fault fault) {
    kit.inject(call -> isFlightCall(call, "reserve") ? fault : Fault.NONE);
    assertEquals(SagaStatus.COMPENSATED, book());
    assertTrue(kit.calls().stream().anyMatch(call -> isFlightCall(call, "cancel")));
    assertEquals(new Stock(10, Set.of()), hotel.state());
    assertEquals(new Stock(10, Set.of()), flight.state());
  }
}
