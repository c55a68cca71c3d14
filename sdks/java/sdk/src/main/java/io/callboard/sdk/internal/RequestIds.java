package io.callboard.sdk.internal;

import java.util.UUID;
import java.util.concurrent.ThreadLocalRandom;

/** Generates request ids. They are version 7 UUIDs, which sort by time. */
public final class RequestIds {
  private RequestIds() {}

  /**
   * Generates an id.
   *
   * @param unixMs the timestamp to embed in the id
   * @return the id
   */
  public static String next(long unixMs) {
    ThreadLocalRandom random = ThreadLocalRandom.current();
    long high = (unixMs << 16) | 0x7000L | (random.nextLong() & 0x0FFFL);
    long low = (random.nextLong() & 0x3FFF_FFFF_FFFF_FFFFL) | 0x8000_0000_0000_0000L;
    return new UUID(high, low).toString();
  }
}
