package io.callboard.sdk.samples;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.Context;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.Reply;
import io.callboard.sdk.Saga;
import io.callboard.sdk.SagaProgress;
import java.util.LinkedHashSet;
import java.util.Set;

/** The README's saga sample. */
final class Trips {
  record Trip(String id, String hotel, String flight) {}

  record State(SagaProgress saga) {}

  /** The free rooms of a hotel or seats of a flight, and the ids of the trips that have reserved one. */
  record Stock(int free, Set<String> trips) {}

  private Trips() {}

  static final Action<Trip, String> BOOK = Action.json("book", Trip.class, String.class);
  static final Action<String, Void> RESERVE = Action.json("reserve", String.class, Void.class);
  static final Action<String, Void> CANCEL = Action.json("cancel", String.class, Void.class);

  static final Saga<State, Trip> SAGA =
      Saga.<State, Trip>builder(Trip.class)
          .step("hotel", Trips::bookHotel, Trips::cancelHotel)
          .step("flight", Trips::bookFlight, Trips::cancelFlight)
          .progress(State::saga, (state, progress) -> new State(progress))
          .build();

  static final JsonActor<State> TRIPS =
      JsonActor.define("Trips", State.class)
          .initial(() -> new State(null))
          .action(BOOK, (context, trip) -> context.reply(SAGA.start(context, trip)))
          .action(Saga.ACTION, SAGA::turn)
          .build();

  static Trip bookHotel(Context<State> context, Trip trip) {
    context.call(ActorId.of("Hotel", trip.hotel()), RESERVE, trip.id());
    return trip;
  }

  static Trip cancelHotel(Context<State> context, Trip trip) {
    context.call(ActorId.of("Hotel", trip.hotel()), CANCEL, trip.id());
    return trip;
  }

  static Trip bookFlight(Context<State> context, Trip trip) {
    context.call(ActorId.of("Flight", trip.flight()), RESERVE, trip.id());
    return trip;
  }

  static Trip cancelFlight(Context<State> context, Trip trip) {
    context.call(ActorId.of("Flight", trip.flight()), CANCEL, trip.id());
    return trip;
  }

  /** Defines the type Hotel or Flight. */
  static JsonActor<Stock> stock(String type, int capacity) {
    return JsonActor.define(type, Stock.class)
        .initial(() -> new Stock(capacity, new LinkedHashSet<>()))
        .action(RESERVE, Trips::reserve)
        .action(CANCEL, Trips::cancel)
        .build();
  }

  static Reply<Void> reserve(Context<Stock> context, String tripId) {
    Stock stock = context.state();
    if (stock.free() == 0) {
      throw new ActorError(ErrorCode.FAILED_PRECONDITION, "SOLD_OUT", "nothing is free");
    }
    if (stock.trips().add(tripId)) {
      context.setState(new Stock(stock.free() - 1, stock.trips()));
    }
    return context.reply((Void) null);
  }

  static Reply<Void> cancel(Context<Stock> context, String tripId) {
    Stock stock = context.state();
    // The reservation may never have been made. Release a place only if this trip has one.
    if (stock.trips().remove(tripId)) {
      context.setState(new Stock(stock.free() + 1, stock.trips()));
    }
    return context.reply((Void) null);
  }
}
