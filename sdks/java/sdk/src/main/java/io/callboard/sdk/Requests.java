package io.callboard.sdk;

import io.callboard.gateway.v1.InvokeMode;
import io.callboard.gateway.v1.InvokeRequest;
import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.sdk.internal.RequestIds;
import io.callboard.sdk.internal.ResultLimits;
import io.callboard.sdk.internal.Telemetry;
import io.callboard.sdk.internal.Wire;
import io.callboard.sdk.internal.json.InvalidValueException;
import io.callboard.type.v1.Payload;
import java.time.Instant;
import java.util.Optional;

/** Encodes the calls of a {@link Client}. */
final class Requests {
  private Requests() {}

  static <I> InvokeRequest invoke(
      String system, ActorId target, Action<I, ?> action, I argument, CallOptions options, InvokeMode mode) {
    long createdAtMs = createdAtMs(options);
    InvokeRequest.Builder request =
        InvokeRequest.newBuilder()
            .setActor(Wire.actorId(target, system))
            .setAction(action.name())
            .setRequestId(options.idempotencyKey().orElseGet(() -> RequestIds.next(createdAtMs)))
            .setCreatedAtMs(createdAtMs)
            .putAllMetadata(Telemetry.withCurrent(options.metadata()))
            .setDelayMs(options.delay().toMillis())
            .setDueAtMs(options.at().map(Instant::toEpochMilli).orElse(0L))
            .setMode(mode);
    Payload payload = InvalidValueException.encode(action.input(), argument, "argument");
    CallException tooLarge =
        ResultLimits.ofArgument(payload, ResultLimits.PAYLOAD_BYTES_MAX, target + " " + action.name());
    if (tooLarge != null) {
      throw tooLarge;
    }
    if (!payload.getContentType().isEmpty()) {
      request.setPayload(payload);
    }
    return request.build();
  }

  static long createdAtMs(CallOptions options) {
    return options.createdAt().map(Instant::toEpochMilli).orElseGet(System::currentTimeMillis);
  }

  /**
   * Returns the options with a request id, generating one if needed. The id is chosen here because {@link Accepted}
   * must report the id, and the node's reply on the invoke stream does not include it.
   */
  static CallOptions withRequestId(CallOptions options) {
    return options.idempotencyKey().isPresent()
        ? options
        : options.withIdempotencyKey(RequestIds.next(System.currentTimeMillis()));
  }

  static Accepted accepted(CallOptions withId, InvokeResponse response) {
    String schedule = response.getSchedule();
    return new Accepted(
        withId.idempotencyKey().orElseThrow(),
        response.getDurable(),
        schedule.isEmpty() ? Optional.empty() : Optional.of(schedule));
  }
}
