package io.callboard.sdk.internal;

import java.net.Socket;
import java.security.GeneralSecurityException;
import java.security.Principal;
import java.security.PrivateKey;
import java.security.Signature;
import java.security.cert.X509Certificate;
import java.util.List;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.X509ExtendedKeyManager;

/**
 * A key manager that rereads the client certificate and key for each handshake, so that they can be renewed without a
 * restart.
 */
final class ReloadingKeyManager extends X509ExtendedKeyManager {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.sdk");
  private static final String ALIAS = "client";

  private record Pair(List<X509Certificate> chain, PrivateKey key) {}

  private final PemFile cert;
  private final PemFile certKey;
  private volatile Pair current;

  /**
   * Reads the files for the first time.
   *
   * @throws IllegalArgumentException if the files do not contain a certificate and its key
   */
  ReloadingKeyManager(PemFile cert, PemFile certKey) {
    this.cert = cert;
    this.certKey = certKey;
    this.current = read();
  }

  private Pair read() {
    List<X509Certificate> chain = cert.certificates();
    PrivateKey key = certKey.key();
    if (!matches(key, chain.get(0))) {
      // Report the mismatch here, because the error from the TLS handshake would not explain it.
      throw certKey.error("is not the key of the first certificate in " + cert.path(), null);
    }
    return new Pair(chain, key);
  }

  private static boolean matches(PrivateKey key, X509Certificate certificate) {
    byte[] text = {1};
    try {
      Signature signature = Signature.getInstance(key.getAlgorithm().equals("RSA") ? "SHA256withRSA" : "SHA256withECDSA");
      signature.initSign(key);
      signature.update(text);
      byte[] signed = signature.sign();
      signature.initVerify(certificate.getPublicKey());
      signature.update(text);
      return signature.verify(signed);
    } catch (GeneralSecurityException e) {
      return false;
    }
  }

  private String choose(String[] kinds) {
    try {
      current = read();
    } catch (IllegalArgumentException e) {
      // Keep the previous certificate. A renewal may be in progress, with only one of the two files
      // written so far.
      LOG.log(System.Logger.Level.WARNING, "failed to reload the client certificate; using the previous one: {0}", e.getMessage());
    }
    return List.of(kinds).contains(current.key().getAlgorithm()) ? ALIAS : null;
  }

  @Override
  public String chooseEngineClientAlias(String[] kinds, Principal[] issuers, SSLEngine engine) {
    return choose(kinds);
  }

  @Override
  public String chooseClientAlias(String[] kinds, Principal[] issuers, Socket socket) {
    return choose(kinds);
  }

  @Override
  public X509Certificate[] getCertificateChain(String alias) {
    return current.chain().toArray(X509Certificate[]::new);
  }

  @Override
  public PrivateKey getPrivateKey(String alias) {
    return current.key();
  }

  @Override
  public String[] getClientAliases(String kind, Principal[] issuers) {
    return new String[] {ALIAS};
  }

  @Override
  public String[] getServerAliases(String kind, Principal[] issuers) {
    return null;
  }

  @Override
  public String chooseServerAlias(String kind, Principal[] issuers, Socket socket) {
    return null;
  }
}
