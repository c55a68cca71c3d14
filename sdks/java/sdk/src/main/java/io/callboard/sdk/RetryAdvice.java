package io.callboard.sdk;

/** Whether a failed call may be retried. */
public enum RetryAdvice {
  /** Do not retry: the call would fail in the same way, or its outcome is final. */
  NEVER,
  /** The call did not run and may be retried. */
  SAFE,
  /** The call may have run. A retry is safe only with the same request id. */
  SAME_ID
}
