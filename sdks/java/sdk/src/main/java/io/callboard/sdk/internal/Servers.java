package io.callboard.sdk.internal;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Set;
import java.util.regex.Pattern;

/**
 * The parsed node addresses and their schemes.
 *
 * @param addresses the distinct host:port addresses, in their configured order
 * @param tls whether connections use TLS
 * @param inTheClear the addresses with an explicit http:// prefix, which permits sending a token without TLS
 */
record Servers(List<String> addresses, boolean tls, Set<String> inTheClear) {
  private static final String HTTP = "http://";
  private static final String HTTPS = "https://";
  /**
   * Matches loopback hosts. The 127 pattern allows only digits, because 127.example.com could resolve to any address.
   */
  private static final Pattern LOOPBACK = Pattern.compile("127(\\.\\d{1,3}){3}|\\[::1]|(.+\\.)?localhost");

  /**
   * Parses addresses.
   *
   * @param texts the addresses, one per element
   * @param tlsUnlessSaid whether addresses without a scheme use TLS
   * @throws IllegalArgumentException if only some of the addresses use TLS
   */
  static Servers of(List<String> texts, boolean tlsUnlessSaid) {
    Set<String> addresses = new LinkedHashSet<>();
    Set<String> inTheClear = new HashSet<>();
    List<String> byTls = new ArrayList<>();
    List<String> plain = new ArrayList<>();
    for (String text : texts) {
      boolean https = begins(text, HTTPS);
      boolean http = begins(text, HTTP);
      String address = https || http ? text.substring(text.indexOf("//") + 2).replaceAll("/+$", "") : text;
      addresses.add(address);
      (https || !http && tlsUnlessSaid ? byTls : plain).add(text);
      if (http) {
        inTheClear.add(address);
      }
    }
    if (!byTls.isEmpty() && !plain.isEmpty()) {
      throw new IllegalArgumentException(
          "the server addresses mix schemes: TLS for " + String.join(", ", byTls) + ", but plain text for "
              + String.join(", ", plain) + "; write " + HTTPS + " before each of them");
    }
    return new Servers(List.copyOf(addresses), plain.isEmpty(), inTheClear);
  }

  /** Splits comma-separated lists into single addresses. */
  static List<String> split(List<String> texts) {
    return texts.stream()
        .flatMap(text -> Arrays.stream(text.split(",")))
        .map(String::strip)
        .filter(text -> !text.isEmpty())
        .toList();
  }

  /** Returns whether a token may be sent to a configured or discovered node. */
  boolean mayHearSecrets(String address) {
    return tls || isOnThisMachine(address) || inTheClear.contains(address) || inTheClear.containsAll(addresses);
  }

  static boolean isOnThisMachine(String address) {
    // Strip a gRPC target scheme, as in dns:///name:7070.
    String target = address.substring(address.lastIndexOf('/') + 1);
    int end = target.lastIndexOf(':');
    String host = end < 0 || target.endsWith("]") ? target : target.substring(0, end);
    return LOOPBACK.matcher(host.toLowerCase(Locale.ROOT)).matches();
  }

  private static boolean begins(String text, String scheme) {
    return text.regionMatches(true, 0, scheme, 0, scheme.length());
  }
}
