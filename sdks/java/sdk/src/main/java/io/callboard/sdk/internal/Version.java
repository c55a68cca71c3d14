package io.callboard.sdk.internal;

/** The versions of the SDK and its protocol. */
public final class Version {
  /** The SDK's version. */
  public static final String SDK = "0.3.0";

  /** The protocol's major version. */
  public static final int PROTOCOL_MAJOR = 1;

  /** The protocol's minor version. */
  public static final int PROTOCOL_MINOR = 5;

  private Version() {}
}
