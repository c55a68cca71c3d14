package io.callboard.sdk.internal;

import java.io.ByteArrayOutputStream;
import java.nio.BufferUnderflowException;
import java.nio.ByteBuffer;
import java.util.HexFormat;

/**
 * Converts PKCS #1 (RSA) and SEC 1 (EC) private keys to PKCS #8, the only format that Java reads. The other SDKs accept
 * all three.
 */
final class PrivateKeyFormats {
  private static final int SEQUENCE = 0x30;
  private static final int OCTETS = 0x04;
  private static final int CURVE = 0xA0;
  private static final byte[] VERSION = HexFormat.of().parseHex("020100");
  private static final byte[] RSA = HexFormat.of().parseHex("06092a864886f70d0101010500");
  private static final byte[] EC = HexFormat.of().parseHex("06072a8648ce3d0201");

  private PrivateKeyFormats() {}

  /**
   * Returns the key in PKCS #8 format.
   *
   * @param label the label of the PEM block
   * @param key the decoded content of the PEM block
   * @return the bytes
   * @throws IllegalArgumentException if the key is malformed
   */
  static byte[] pkcs8(String label, byte[] key) {
    return switch (label) {
      case "RSA PRIVATE KEY" -> wrapped(RSA, key);
      case "EC PRIVATE KEY" -> wrapped(joined(EC, curve(key)), key);
      default -> key;
    };
  }

  private static byte[] wrapped(byte[] kind, byte[] key) {
    return element(SEQUENCE, joined(VERSION, element(SEQUENCE, kind), element(OCTETS, key)));
  }

  /** Extracts the curve identifier, which follows the private value in a SEC 1 key. */
  private static byte[] curve(byte[] key) {
    try {
      ByteBuffer all = ByteBuffer.wrap(key);
      all.get();
      length(all);
      while (true) {
        int tag = all.get() & 0xFF;
        byte[] content = new byte[Math.min(length(all), all.remaining())];
        all.get(content);
        if (tag == CURVE) {
          return content;
        }
      }
    } catch (BufferUnderflowException e) {
      throw new IllegalArgumentException("the EC key does not specify a curve");
    }
  }

  private static int length(ByteBuffer from) {
    int first = from.get() & 0xFF;
    if (first < 0x80) {
      return first;
    }
    int length = 0;
    for (int i = 0; i < (first & 0x7F); i++) {
      length = length << 8 | from.get() & 0xFF;
    }
    return length & Integer.MAX_VALUE;
  }

  private static byte[] element(int tag, byte[] content) {
    int length = content.length;
    ByteArrayOutputStream head = new ByteArrayOutputStream();
    head.write(tag);
    if (length >= 0x80) {
      int bytes = length < 0x100 ? 1 : length < 0x10000 ? 2 : 3;
      head.write(0x80 | bytes);
      for (int shift = 8 * (bytes - 1); shift > 0; shift -= 8) {
        head.write(length >> shift);
      }
    }
    head.write(length);
    return joined(head.toByteArray(), content);
  }

  private static byte[] joined(byte[]... parts) {
    ByteArrayOutputStream all = new ByteArrayOutputStream();
    for (byte[] part : parts) {
      all.writeBytes(part);
    }
    return all.toByteArray();
  }
}
