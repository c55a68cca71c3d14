package io.callboard.sdk.internal;

import java.io.IOException;
import java.net.Socket;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.List;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509ExtendedTrustManager;

/**
 * A trust manager that rereads the CA file for each handshake, so that CA certificates can be rotated without a
 * restart.
 */
final class ReloadingTrustManager extends X509ExtendedTrustManager {
  private static final System.Logger LOG = new EscapingLogger("io.callboard.sdk");

  private final PemFile file;
  private volatile X509ExtendedTrustManager current;

  /**
   * Reads the file for the first time.
   *
   * @throws IllegalArgumentException if the file contains no certificate
   */
  ReloadingTrustManager(PemFile file) {
    this.file = file;
    this.current = read();
  }

  private X509ExtendedTrustManager read() {
    List<X509Certificate> trusted = file.certificates();
    try {
      KeyStore store = KeyStore.getInstance("PKCS12");
      store.load(null, null);
      for (int i = 0; i < trusted.size(); i++) {
        store.setCertificateEntry("ca" + i, trusted.get(i));
      }
      TrustManagerFactory factory = TrustManagerFactory.getInstance("PKIX");
      factory.init(store);
      for (TrustManager manager : factory.getTrustManagers()) {
        if (manager instanceof X509ExtendedTrustManager found) {
          return found;
        }
      }
    } catch (GeneralSecurityException | IOException e) {
      throw file.error("cannot be used by this JVM", e);
    }
    throw new IllegalStateException("this JVM has no PKIX trust manager");
  }

  private X509ExtendedTrustManager reload() {
    try {
      current = read();
    } catch (IllegalArgumentException e) {
      LOG.log(System.Logger.Level.WARNING, "failed to reload the CA file; using the previous certificates: {0}", e.getMessage());
    }
    return current;
  }

  @Override
  public void checkServerTrusted(X509Certificate[] chain, String kind, SSLEngine engine) throws CertificateException {
    reload().checkServerTrusted(chain, kind, engine);
  }

  @Override
  public void checkServerTrusted(X509Certificate[] chain, String kind, Socket socket) throws CertificateException {
    reload().checkServerTrusted(chain, kind, socket);
  }

  @Override
  public void checkServerTrusted(X509Certificate[] chain, String kind) throws CertificateException {
    reload().checkServerTrusted(chain, kind);
  }

  @Override
  public void checkClientTrusted(X509Certificate[] chain, String kind, SSLEngine engine) throws CertificateException {
    throw new CertificateException("this trust manager verifies only server certificates");
  }

  @Override
  public void checkClientTrusted(X509Certificate[] chain, String kind, Socket socket) throws CertificateException {
    throw new CertificateException("this trust manager verifies only server certificates");
  }

  @Override
  public void checkClientTrusted(X509Certificate[] chain, String kind) throws CertificateException {
    throw new CertificateException("this trust manager verifies only server certificates");
  }

  @Override
  public X509Certificate[] getAcceptedIssuers() {
    return current.getAcceptedIssuers();
  }
}
