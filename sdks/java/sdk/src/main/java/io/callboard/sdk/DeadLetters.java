package io.callboard.sdk;

import io.callboard.control.v1.DeadLetterFailure;
import io.callboard.control.v1.DeadLettersServiceMethods;
import io.callboard.control.v1.DropDeadLetterRequest;
import io.callboard.control.v1.DropDeadLettersRequest;
import io.callboard.control.v1.ListDeadLettersRequest;
import io.callboard.control.v1.ListDeadLettersResponse;
import io.callboard.control.v1.RetryDeadLetterRequest;
import io.callboard.control.v1.RetryDeadLettersRequest;
import io.callboard.sdk.internal.Pages;
import io.callboard.sdk.internal.Queries;
import io.callboard.sdk.internal.Wire;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;
import java.util.stream.Stream;

/**
 * Manages the dead letters of a client's system: calls and messages that could not be delivered. All methods block
 * until the node responds, retry when that is safe, and throw {@link CallException} on failure.
 */
public final class DeadLetters {
  /**
   * The result of {@link #retryAll} or {@link #dropAll}.
   *
   * @param count the number of dead letters that were delivered or deleted
   * @param failures the dead letters for which the operation failed, and which therefore remain
   */
  public record Result(long count, List<Failure> failures) {}

  /**
   * A dead letter that could not be retried or dropped.
   *
   * @param id the id of the dead letter
   * @param error the cause of the failure
   */
  public record Failure(String id, CallException error) {}

  private record Batch(int count, List<DeadLetterFailure> failures, String nextToken) {}

  private final Queries queries;
  private final String system;

  DeadLetters(Queries queries, String system) {
    this.queries = queries;
    this.system = system;
  }

  /**
   * Lists all dead letters of the system, oldest first. The stream fetches pages lazily.
   *
   * @return the dead letters
   */
  public Stream<DeadLetter> list() {
    return list("");
  }

  /**
   * Lists the dead letters that were sent by actors of one type, oldest first.
   *
   * @param sourceType the name of the sending actor type; empty for all types
   * @return the dead letters
   */
  public Stream<DeadLetter> list(String sourceType) {
    return list(DeadLetterFilter.ALL.withSourceType(sourceType));
  }

  /**
   * Lists the dead letters that match a filter, oldest first.
   *
   * @param filter the filter
   * @return the dead letters
   */
  public Stream<DeadLetter> list(DeadLetterFilter filter) {
    return Pages.stream(
        "",
        token -> {
          ListDeadLettersResponse page =
              queries.ask(
                  DeadLettersServiceMethods.LIST_DEAD_LETTERS,
                  ListDeadLettersRequest.newBuilder()
                      .setSystem(system)
                      .setSourceType(filter.sourceType())
                      .setFilter(filter.conditions())
                      .setPageToken(token)
                      .build());
          List<DeadLetter> items = page.getLettersList().stream().map(DeadLetters::deadLetter).toList();
          return new Pages.Page<>(items, Pages.more(page.getNextPageToken()));
        });
  }

  /**
   * Retries the delivery of a dead letter with its original request id. The dead letter is deleted once the target
   * accepts it.
   *
   * @param id the id of the dead letter
   */
  public void retry(String id) {
    queries.ask(
        DeadLettersServiceMethods.RETRY_DEAD_LETTER, RetryDeadLetterRequest.newBuilder().setId(id).build());
  }

  /**
   * Deletes a dead letter.
   *
   * @param id the id of the dead letter
   */
  public void drop(String id) {
    queries.ask(
        DeadLettersServiceMethods.DROP_DEAD_LETTER, DropDeadLetterRequest.newBuilder().setId(id).build());
  }

  /**
   * Retries all matching dead letters, oldest first. Dead letters that are created while this method runs are skipped.
   *
   * @param filter the filter
   * @return the number of delivered dead letters, and the failures
   */
  public Result retryAll(DeadLetterFilter filter) {
    var request = RetryDeadLettersRequest.newBuilder().setSystem(system).setSourceType(filter.sourceType());
    request.setFilter(filter.conditions());
    return inBatches(
        token -> {
          var batch = queries.ask(DeadLettersServiceMethods.RETRY_DEAD_LETTERS, request.setPageToken(token).build());
          return new Batch(batch.getRetried(), batch.getFailuresList(), batch.getNextPageToken());
        });
  }

  /**
   * Deletes all matching dead letters. Dead letters that are created while this method runs are skipped.
   *
   * @param filter the filter
   * @return the number of deleted dead letters, and the failures
   */
  public Result dropAll(DeadLetterFilter filter) {
    var request = DropDeadLettersRequest.newBuilder().setSystem(system).setSourceType(filter.sourceType());
    request.setFilter(filter.conditions());
    return inBatches(
        token -> {
          var batch = queries.ask(DeadLettersServiceMethods.DROP_DEAD_LETTERS, request.setPageToken(token).build());
          return new Batch(batch.getDropped(), batch.getFailuresList(), batch.getNextPageToken());
        });
  }

  private static Result inBatches(Function<String, Batch> next) {
    long count = 0;
    List<Failure> failures = new ArrayList<>();
    String token = "";
    do {
      Batch batch = next.apply(token);
      count += batch.count();
      batch.failures().forEach(failure -> failures.add(new Failure(failure.getId(), Wire.exception(failure.getError()))));
      token = batch.nextToken();
    } while (!token.isEmpty());
    return new Result(count, List.copyOf(failures));
  }

  private static DeadLetter deadLetter(io.callboard.control.v1.DeadLetter from) {
    return new DeadLetter(
        from.getId(),
        Wire.actorId(from.getSource()),
        Wire.actorId(from.getTarget()),
        from.getAction(),
        from.getChannel(),
        from.getPayload(),
        from.getRequestId(),
        Wire.exception(from.getError()),
        from.getAttempts(),
        Instant.ofEpochMilli(from.getCreatedAtMs()),
        Instant.ofEpochMilli(from.getDiedAtMs()));
  }
}
