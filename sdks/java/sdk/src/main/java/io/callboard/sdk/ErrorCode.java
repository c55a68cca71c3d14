package io.callboard.sdk;

/** The codes of {@code google.rpc.Code} that an error may carry. */
public enum ErrorCode {
  /** The call was cancelled, usually by the caller. */
  CANCELLED(1),
  /** The error fits no other code. */
  UNKNOWN(2),
  /** The argument is invalid, regardless of the state. */
  INVALID_ARGUMENT(3),
  /** The deadline expired before the outcome was known. */
  DEADLINE_EXCEEDED(4),
  /** The requested entity does not exist. */
  NOT_FOUND(5),
  /** The entity to be created already exists. */
  ALREADY_EXISTS(6),
  /** The caller does not have permission for the operation. */
  PERMISSION_DENIED(7),
  /** A limit or quota was reached. */
  RESOURCE_EXHAUSTED(8),
  /** The current state does not allow the operation. */
  FAILED_PRECONDITION(9),
  /** The operation conflicted with a concurrent one. */
  ABORTED(10),
  /** The argument is outside the valid range. */
  OUT_OF_RANGE(11),
  /** The operation is not implemented or not supported. */
  UNIMPLEMENTED(12),
  /** A fault in the action or in Callboard. */
  INTERNAL(13),
  /** The service is temporarily unavailable. */
  UNAVAILABLE(14),
  /** Data is lost or damaged. */
  DATA_LOSS(15),
  /** The caller has no valid credentials. */
  UNAUTHENTICATED(16);

  private final int number;

  ErrorCode(int number) {
    this.number = number;
  }

  /**
   * Returns the numeric value of the code in the protocol.
   *
   * @return a number from 1 to 16
   */
  public int number() {
    return number;
  }

  /**
   * Returns the code for a numeric value.
   *
   * @param number the numeric value in the protocol
   * @return the code, or {@link #UNKNOWN} if the value is not defined
   */
  public static ErrorCode of(int number) {
    return number >= 1 && number <= 16 ? values()[number - 1] : UNKNOWN;
  }
}
