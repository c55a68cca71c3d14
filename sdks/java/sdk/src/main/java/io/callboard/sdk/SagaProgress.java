package io.callboard.sdk;

import com.fasterxml.jackson.databind.JsonNode;
import com.google.protobuf.ByteString;
import io.callboard.type.v1.Payload;
import java.util.Map;

/**
 * The progress of a {@link Saga}, which is stored in the coordinator's state.
 *
 * @param id the saga's id
 * @param status the saga's status
 * @param step the name of the next step to run or compensate. Once the saga has ended, this is the name of the last
 *     step
 * @param turn the number of the current turn, used to ignore stale calls
 * @param attempt the number of failed attempts of the current step or compensation
 * @param refused the number of rejected compensations. The number is 0 unless an older SDK version stored the progress
 * @param again how many times each call of the current step has been given a new request id, for
 *     example after the called actor crashed. The map's keys are the calls' indexes within the step
 * @param data the saga's data
 * @param error the failure, or null if there is none. In the status RUNNING, this is the current
 *     step's latest failure. In COMPENSATING, it is the failure that started the compensation. In
 *     FAILED, it is the failure of the compensation itself
 */
public record SagaProgress(
    String id,
    SagaStatus status,
    String step,
    int turn,
    int attempt,
    int refused,
    Map<String, Integer> again,
    JsonNode data,
    Failure error) {
  private static final Codec<SagaProgress> JSON = Codecs.json(SagaProgress.class);

  /** Defaults {@code again} to an empty map, because stored progress may lack the field. */
  public SagaProgress {
    again = again == null ? Map.of() : Map.copyOf(again);
  }

  /**
   * Creates a progress record with an empty {@code again} map.
   *
   * @param id the saga's id
   * @param status the saga's status
   * @param step the name of the next step
   * @param turn the number of the current turn, used to ignore stale calls
   * @param attempt the number of failed attempts of the current step or compensation
   * @param refused always 0
   * @param data the saga's data
   * @param error the latest failure
   */
  public SagaProgress(
      String id, SagaStatus status, String step, int turn, int attempt, int refused, JsonNode data, Failure error) {
    this(id, status, step, turn, attempt, refused, Map.of(), data, error);
  }

  /**
   * A failure of a step.
   *
   * @param step the name of the step
   * @param reason a stable, machine-readable identifier
   * @param message a human-readable description; the text of an uncaught exception appears only in the host's log
   */
  public record Failure(String step, String reason, String message) {}

  /**
   * Encodes the progress as JSON, for a coordinator whose state is a protobuf message.
   *
   * @return the JSON text
   */
  public String toJson() {
    return JSON.encode(this).getData().toStringUtf8();
  }

  /**
   * Decodes a progress from JSON.
   *
   * @param json the JSON text; empty if no saga was ever started
   * @return the progress, or null if the text is empty
   * @throws IllegalArgumentException if the text is not a valid progress
   */
  public static SagaProgress fromJson(String json) {
    if (json.isEmpty()) {
      return null;
    }
    return JSON.decode(
        Payload.newBuilder()
            .setContentType("application/json")
            .setData(ByteString.copyFromUtf8(json))
            .build());
  }

  /** Returns a copy at the start of the given step, or in a final status. Resets the attempt counters. */
  SagaProgress at(SagaStatus status, String step, int turn, Failure error) {
    return new SagaProgress(id, status, step, turn, 0, 0, data, error);
  }

  /** Returns a copy at the same step with one more failed attempt. */
  SagaProgress failed(SagaStatus status, Map<String, Integer> again, Failure error) {
    return new SagaProgress(id, status, step, turn + 1, attempt + 1, refused, again, data, error);
  }

  SagaProgress with(JsonNode data) {
    return new SagaProgress(id, status, step, turn, attempt, refused, again, data, error);
  }
}
