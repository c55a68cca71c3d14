package io.callboard.sdk.internal;

import java.io.ByteArrayInputStream;
import java.io.File;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.charset.Charset;
import java.nio.charset.StandardCharsets;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.PrivateKey;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.security.spec.InvalidKeySpecException;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A PEM file with certificates or a private key. Text outside the PEM blocks is ignored, and any line ending is
 * accepted.
 *
 * @param name the option or variable that names the file
 * @param path the path of the file
 */
record PemFile(String name, String path) {
  /**
   * The maximum file size. Even a bundle of all public CA certificates is several times smaller.
   */
  private static final int BYTES_MAX = 4 * 1024 * 1024;
  private static final Pattern BLOCK = Pattern.compile("-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END \\1-----", Pattern.DOTALL);

  private record Block(String label, String text) {
    byte[] bytes() {
      return Base64.getMimeDecoder().decode(text);
    }
  }

  /** Returns the certificates, and throws if there are none. */
  List<X509Certificate> certificates() {
    List<X509Certificate> found = new ArrayList<>();
    for (Block block : blocks()) {
      if (block.label().endsWith("CERTIFICATE")) {
        found.add(certificate(block));
      }
    }
    if (found.isEmpty()) {
      throw error("contains no certificate (-----BEGIN CERTIFICATE-----)", null);
    }
    return found;
  }

  private X509Certificate certificate(Block block) {
    try {
      InputStream bytes = new ByteArrayInputStream(block.bytes());
      return (X509Certificate) CertificateFactory.getInstance("X.509").generateCertificate(bytes);
    } catch (CertificateException | IllegalArgumentException e) {
      throw error("contains a malformed certificate", e);
    }
  }

  /** Returns the private key. */
  PrivateKey key() {
    for (Block block : blocks()) {
      if (block.label().endsWith("PRIVATE KEY")) {
        return key(block);
      }
    }
    throw error("contains no private key (-----BEGIN PRIVATE KEY-----)", null);
  }

  private PrivateKey key(Block block) {
    // The legacy format marks encryption with a header inside the block.
    if (block.label().startsWith("ENCRYPTED") || block.text().contains("Proc-Type:")) {
      throw error("is encrypted; decrypt it with `openssl pkey -in " + path + "`", null);
    }
    try {
      PKCS8EncodedKeySpec spec = new PKCS8EncodedKeySpec(PrivateKeyFormats.pkcs8(block.label(), block.bytes()));
      for (String algorithm : List.of("RSA", "EC")) {
        try {
          return KeyFactory.getInstance(algorithm).generatePrivate(spec);
        } catch (InvalidKeySpecException e) {
          // The key uses another algorithm. Try the next one.
        }
      }
    } catch (GeneralSecurityException | IllegalArgumentException e) {
      // Omit the cause, because its message could contain key material.
      throw error("contains a malformed key", null);
    }
    throw error("contains a key that is malformed, or neither RSA nor EC", null);
  }

  private List<Block> blocks() {
    Matcher matcher = BLOCK.matcher(text());
    List<Block> blocks = new ArrayList<>();
    while (matcher.find()) {
      blocks.add(new Block(matcher.group(1), matcher.group(2)));
    }
    return blocks;
  }

  private String text() {
    if (!new File(path).exists()) {
      throw error("does not exist", null);
    }
    byte[] bytes;
    try (InputStream file = new FileInputStream(path)) {
      bytes = file.readNBytes(BYTES_MAX + 1);
    } catch (IOException e) {
      throw error("cannot be read", e);
    }
    if (bytes.length == 0) {
      throw error("is empty", null);
    }
    if (bytes.length > BYTES_MAX) {
      throw error("is larger than " + BYTES_MAX + " bytes, which is too large for a PEM file", null);
    }
    return new String(bytes, charset(bytes));
  }

  /** Detects the encoding. PEM is ASCII, but Windows PowerShell writes it as UTF-16 with a byte order mark. */
  private static Charset charset(byte[] bytes) {
    int mark = bytes.length < 2 ? 0 : (bytes[0] & 0xFF) << 8 | bytes[1] & 0xFF;
    return mark == 0xFFFE || mark == 0xFEFF ? StandardCharsets.UTF_16 : StandardCharsets.ISO_8859_1;
  }

  /** Returns an exception whose message includes the option and the path. */
  IllegalArgumentException error(String what, Exception cause) {
    String why = cause == null ? "" : ": " + cause.getMessage();
    return new IllegalArgumentException(name + ": the file " + path + " " + what + why, cause);
  }
}
