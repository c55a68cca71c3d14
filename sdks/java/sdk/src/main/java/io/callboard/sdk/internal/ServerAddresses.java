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
 * @param explicitHttp the addresses with an explicit http:// prefix, which permits sending a token without TLS
 */
record ServerAddresses(List<String> addresses, boolean tls, Set<String> explicitHttp) {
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
   * @param tlsByDefault whether addresses without a scheme use TLS
   * @throws IllegalArgumentException if only some of the addresses use TLS
   */
  static ServerAddresses of(List<String> texts, boolean tlsByDefault) {
    Set<String> addresses = new LinkedHashSet<>();
    Set<String> explicitHttp = new HashSet<>();
    List<String> byTls = new ArrayList<>();
    List<String> plain = new ArrayList<>();
    for (String text : texts) {
      boolean https = hasScheme(text, HTTPS);
      boolean http = hasScheme(text, HTTP);
      String address = https || http ? text.substring(text.indexOf("//") + 2).replaceAll("/+$", "") : text;
      addresses.add(address);
      (https || !http && tlsByDefault ? byTls : plain).add(text);
      if (http) {
        explicitHttp.add(address);
      }
    }
    if (!byTls.isEmpty() && !plain.isEmpty()) {
      throw new IllegalArgumentException(
          "the server addresses mix schemes: TLS for " + String.join(", ", byTls) + ", but plain text for "
              + String.join(", ", plain) + "; write " + HTTPS + " before each of them");
    }
    return new ServerAddresses(List.copyOf(addresses), plain.isEmpty(), explicitHttp);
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
  boolean maySendToken(String address) {
    return tls || isOnThisMachine(address) || explicitHttp.contains(address) || explicitHttp.containsAll(addresses);
  }

  static boolean isOnThisMachine(String address) {
    // Strip a gRPC target scheme, as in dns:///name:7070.
    String target = address.substring(address.lastIndexOf('/') + 1);
    int end = target.lastIndexOf(':');
    String host = end < 0 || target.endsWith("]") ? target : target.substring(0, end);
    return LOOPBACK.matcher(host.toLowerCase(Locale.ROOT)).matches();
  }

  private static boolean hasScheme(String text, String scheme) {
    return text.regionMatches(true, 0, scheme, 0, scheme.length());
  }
}
