package io.callboard.sdk.internal.json;

import java.util.Locale;

/** Parses and builds content types, including the {@code version} parameter of a state. */
public final class MediaType {
  private static final String VERSION = "version=";

  private MediaType() {}

  /**
   * Removes the parameters from a content type.
   *
   * @param contentType for example {@code "application/json; version=2"}
   * @return for example {@code "application/json"}
   */
  public static String bare(String contentType) {
    int end = contentType.indexOf(';');
    return end < 0 ? contentType : contentType.substring(0, end).strip().toLowerCase(Locale.ROOT);
  }

  /**
   * Returns the schema version of a state.
   *
   * @param contentType the state's content type
   * @return the version, or 0 if there is none
   * @throws IllegalArgumentException if the version is not a number
   */
  public static int version(String contentType) {
    if (contentType.indexOf(';') < 0) {
      return 0;
    }
    for (String parameter : contentType.split(";")) {
      String stripped = parameter.strip();
      if (stripped.startsWith(VERSION)) {
        return Integer.parseInt(stripped.substring(VERSION.length()));
      }
    }
    return 0;
  }

  /**
   * Adds the version parameter to a content type.
   *
   * @param contentType a content type without parameters
   * @param version the version; 0 for none
   * @return the content type of a state
   */
  public static String versioned(String contentType, int version) {
    return version == 0 ? contentType : contentType + "; " + VERSION + version;
  }
}
