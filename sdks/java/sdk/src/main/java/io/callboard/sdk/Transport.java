package io.callboard.sdk;

/** How a client sends its calls. */
public enum Transport {
  /** All calls to a node share one stream. This is by far the most efficient transport. */
  STREAM,
  /** Each call is a separate request. Use this on networks that break long-lived streams. */
  UNARY
}
