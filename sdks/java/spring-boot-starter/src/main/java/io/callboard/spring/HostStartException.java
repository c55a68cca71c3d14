package io.callboard.spring;

/** The host could not register its actor types, so the application does not start. */
public final class HostStartException extends RuntimeException {
  private static final long serialVersionUID = 1L;

  private final String remedy;

  HostStartException(String message, String remedy, Throwable cause) {
    super(message, cause);
    this.remedy = remedy;
  }

  String remedy() {
    return remedy;
  }
}
