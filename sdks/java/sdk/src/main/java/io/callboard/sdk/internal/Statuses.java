package io.callboard.sdk.internal;

import com.google.protobuf.Any;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.rpc.ErrorInfo;
import com.google.rpc.RetryInfo;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.CallException;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.RetryAdvice;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.protobuf.StatusProto;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;

/** Converts the gRPC status of a unary call or a stream to a {@link CallException}. */
public final class Statuses {
  private static final String DOMAIN = "callboard.io";
  private static final String RETRY = "retry";
  private static final String FROM_ACTOR = "from_actor";
  /** Matches the Netty internals that gRPC appends to the message of a failed handshake. */
  private static final Pattern PIPELINE = Pattern.compile("\\s*Channel Pipeline: .*");
  /** Hints for TLS misconfigurations, keyed by a pattern for gRPC's error message. */
  private static final Map<Pattern, String> TLS_HINTS =
      Map.of(
          Pattern.compile("Network closed for unknown reason|First received frame was not SETTINGS"),
          "if the node uses TLS, start its address with https://",
          Pattern.compile("not an SSL/TLS record"),
          "the node does not use TLS: prefix its address with http://",
          Pattern.compile("unable to find valid certification path|Path does not chain"),
          "set ca or CALLBOARD_CA to the file that contains the node's CA certificate",
          Pattern.compile("CERTIFICATE_REQUIRED"),
          "set cert and certKey, or CALLBOARD_CERT and CALLBOARD_CERT_KEY");

  private Statuses() {}

  /**
   * Converts a gRPC status. A status without Callboard's error details comes from the transport, so it is unknown
   * whether the call ran.
   *
   * @param status the status
   * @param trailers the trailers; null if there are none
   * @return the exception
   */
  public static CallException exception(Status status, Metadata trailers) {
    ErrorCode code = ErrorCode.of(status.getCode().value());
    ErrorInfo info = null;
    Duration retryAfter = Duration.ZERO;
    boolean retryInfo = false;
    List<Any> details = new ArrayList<>();
    for (Any detail : StatusProto.fromStatusAndTrailers(status, trailers).getDetailsList()) {
      try {
        if (detail.is(ErrorInfo.class) && DOMAIN.equals(detail.unpack(ErrorInfo.class).getDomain())) {
          info = detail.unpack(ErrorInfo.class);
        } else if (detail.is(RetryInfo.class)) {
          var delay = detail.unpack(RetryInfo.class).getRetryDelay();
          retryAfter = Duration.ofSeconds(delay.getSeconds(), delay.getNanos());
          retryInfo = true;
        } else {
          details.add(detail);
        }
      } catch (InvalidProtocolBufferException e) {
        // Keep a malformed detail as it is. The status is still usable.
        details.add(detail);
      }
    }
    if (info == null) {
      return plain(status, code);
    }
    Map<String, String> facts = new HashMap<>(info.getMetadataMap());
    String retry = facts.remove(RETRY);
    boolean fromActor = Boolean.parseBoolean(facts.remove(FROM_ACTOR));
    String message = String.valueOf(status.getDescription());
    if (fromActor) {
      return new ActorError(code, info.getReason(), message, facts, details);
    }
    RetryAdvice advice = advice(retry, retryInfo);
    return new CallException(code, info.getReason(), message, advice, retryAfter, facts, details);
  }

  /**
   * Returns the error for the calls that were in flight when a stream ended. The calls may have
   * run, and may be retried with the same ids.
   *
   * <p>The calls are not retried if the node rejected the client itself, with PERMISSION_DENIED,
   * UNIMPLEMENTED or UNAUTHENTICATED. However, if the node had already accepted the stream,
   * UNAUTHENTICATED means that the token has expired. A retry with a new token may then succeed.
   *
   * @param status how the stream ended
   * @param trailers the trailers
   * @param accepted whether the node had accepted the stream
   * @return the exception
   */
  static CallException streamLost(Status status, Metadata trailers, boolean accepted) {
    CallException cause = exception(status, trailers);
    boolean isFinal =
        switch (status.getCode()) {
          case PERMISSION_DENIED, UNIMPLEMENTED -> true;
          case UNAUTHENTICATED -> !accepted;
          default -> false;
        };
    return isFinal
        ? cause
        : new CallException(
            ErrorCode.UNAVAILABLE,
            "CONNECTION_LOST",
            "the stream to the server ended: " + cause.getMessage(),
            RetryAdvice.SAME_ID,
            cause.retryAfter(),
            cause.metadata(),
            List.of());
  }

  /**
   * Returns the error for a subscription whose stream ended.
   *
   * @param status how the stream ended
   * @param trailers the trailers
   * @param accepted whether the node had accepted the stream
   * @return the exception
   */
  static CallException subscriptionLost(Status status, Metadata trailers, boolean accepted) {
    boolean tokenEnded = accepted && status.getCode() == Status.Code.UNAUTHENTICATED;
    return tokenEnded ? streamLost(status, trailers, true) : exception(status, trailers);
  }

  private static RetryAdvice advice(String retry, boolean retryInfo) {
    if (retry == null) {
      return retryInfo ? RetryAdvice.SAME_ID : RetryAdvice.NEVER;
    }
    return switch (retry) {
      case "RETRY_SAFE", "SAFE", "safe" -> RetryAdvice.SAFE;
      case "RETRY_SAME_ID", "SAME_ID", "same_id" -> RetryAdvice.SAME_ID;
      default -> RetryAdvice.NEVER;
    };
  }

  private static CallException plain(Status status, ErrorCode code) {
    String cause = status.getCause() == null ? "" : " (" + rootMessage(status.getCause()) + ")";
    String text = status.isOk() ? "the server closed the stream" : code.name();
    String description = status.getDescription() == null ? text : PIPELINE.matcher(status.getDescription()).replaceFirst("");
    String message = description + cause + tlsHint(description + cause);
    RetryAdvice advice =
        switch (status.getCode()) {
          // These codes come from a proxy or a lost connection, so the call may have run.
          case UNAVAILABLE, OK, UNKNOWN, CANCELLED, INTERNAL -> RetryAdvice.SAME_ID;
          default -> RetryAdvice.NEVER;
        };
    ErrorCode known = status.isOk() || advice == RetryAdvice.SAME_ID ? ErrorCode.UNAVAILABLE : code;
    String reason = known == ErrorCode.UNAVAILABLE ? "CONNECTION_LOST" : code.name();
    return new CallException(known, reason, message, advice);
  }

  private static String tlsHint(String message) {
    return TLS_HINTS.entrySet().stream()
        .filter(way -> way.getKey().matcher(message).find())
        .map(way -> "; " + way.getValue())
        .findFirst()
        .orElse("");
  }

  private static String rootMessage(Throwable cause) {
    Throwable root = cause;
    while (root.getCause() != null) {
      root = root.getCause();
    }
    return String.valueOf(root.getMessage());
  }
}
