package io.callboard.spring;

import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.internal.EscapingLogger;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import org.springframework.http.HttpHeaders;
import org.springframework.http.ProblemDetail;
import org.springframework.http.ResponseEntity;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.RestControllerAdvice;

/**
 * Converts a failed call in a controller to a problem detail response (RFC 9457). The application's own exception
 * handlers take precedence. A bean of a subclass replaces this one.
 */
@RestControllerAdvice
public class CallboardExceptionHandler {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.spring");

  /**
   * Builds the response, and logs the errors whose message it withholds.
   *
   * @param thrown the controller's exception, which is a {@link CallException} or has one as a cause
   * @throws Exception {@code thrown}, if the application has wrapped the error in an exception with its own meaning
   */
  @ExceptionHandler(CallException.class)
  public ResponseEntity<ProblemDetail> handle(Exception thrown) throws Exception {
    boolean fromFuture = thrown instanceof CompletionException || thrown instanceof ExecutionException;
    if (!((fromFuture ? thrown.getCause() : thrown) instanceof CallException error)) {
      throw thrown;
    }
    ProblemDetail problem = problem(error);
    if (problem.getStatus() >= 500) {
      LOG.log(System.Logger.Level.ERROR, "a request failed because of a Callboard call", error);
    }
    ResponseEntity.BodyBuilder response = ResponseEntity.status(problem.getStatus());
    if (!error.retryAfter().isZero()) {
      response.header(HttpHeaders.RETRY_AFTER, Long.toString(error.retryAfter().plusMillis(999).toSeconds()));
    }
    return response.body(problem);
  }

  /** Returns the body. Only a client error that an action threw deliberately reveals its message and reason. */
  protected ProblemDetail problem(CallException error) {
    boolean declared = error.fromActor() && !error.crashed();
    ProblemDetail problem = ProblemDetail.forStatus(declared ? declaredStatus(error.code()) : failureStatus(error));
    if (declared && problem.getStatus() < 500) {
      problem.setDetail(error.getMessage());
      problem.setProperty("reason", error.reason());
    }
    return problem;
  }

  private static int declaredStatus(ErrorCode code) {
    return switch (code) {
      case INVALID_ARGUMENT, FAILED_PRECONDITION, OUT_OF_RANGE -> 400;
      case UNAUTHENTICATED -> 401;
      case PERMISSION_DENIED -> 403;
      case NOT_FOUND -> 404;
      case ALREADY_EXISTS, ABORTED -> 409;
      case RESOURCE_EXHAUSTED -> 429;
      case UNIMPLEMENTED -> 501;
      case UNAVAILABLE -> 503;
      case DEADLINE_EXCEEDED -> 504;
      case CANCELLED, UNKNOWN, INTERNAL, DATA_LOSS -> 500;
    };
  }

  /** A rejected token or an unknown type is the application's fault, so it must not become a 401 or a 404. */
  private static int failureStatus(CallException error) {
    if (error.crashed()) {
      return 500;
    }
    return switch (error.code()) {
      case INVALID_ARGUMENT -> error.reason().equals("INVALID_ACTOR_KEY") ? 400 : 500;
      case UNAVAILABLE, RESOURCE_EXHAUSTED, ABORTED -> 503;
      case DEADLINE_EXCEEDED -> 504;
      default -> 500;
    };
  }
}
