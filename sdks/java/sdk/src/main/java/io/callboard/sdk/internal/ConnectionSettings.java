package io.callboard.sdk.internal;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ChannelCredentials;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.MethodDescriptor;
import io.grpc.TlsChannelCredentials;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import java.util.List;
import java.util.function.UnaryOperator;

/**
 * The connection settings of a host or client: node addresses, TLS and credentials. The TLS settings and credentials
 * also apply to discovered nodes.
 */
public final class ConnectionSettings {
  /**
   * The options that the program set. Options that are null or empty fall back to environment variables.
   *
   * @param servers addresses or comma-separated lists of addresses; may be empty
   * @param ca the path of the CA certificates
   * @param cert the path of the client certificate
   * @param certKey the path of the client certificate's private key
   * @param token the token for authentication
   */
  public record Options(List<String> servers, String ca, String cert, String certKey, Token token) {}

  /** The server address that is used if none is configured. */
  private static final String DEFAULT_SERVER = "127.0.0.1:7070";

  private final ServerAddresses servers;
  /** The TLS credentials, or null for plaintext. */
  private final ChannelCredentials tls;
  /** The token for authentication, or null if none is configured. */
  private final Token token;

  private ConnectionSettings(ServerAddresses servers, ChannelCredentials tls, Token token) {
    this.servers = servers;
    this.tls = tls;
    this.token = token;
  }

  /**
   * Combines the program's options with the environment.
   *
   * @param options the options that the program set
   * @param environment looks up an environment variable, and returns null if it is not set
   * @return the connection settings
   * @throws IllegalArgumentException if a file or token is invalid, or the token would be sent over the network without
   *     TLS
   */
  public static ConnectionSettings of(Options options, UnaryOperator<String> environment) {
    PemFile ca = file("ca", options.ca(), "CALLBOARD_CA", environment);
    PemFile cert = file("cert", options.cert(), "CALLBOARD_CERT", environment);
    PemFile key = file("certKey", options.certKey(), "CALLBOARD_CERT_KEY", environment);
    boolean secured = ca != null || cert != null || key != null;
    ServerAddresses servers = ServerAddresses.of(addresses(options.servers(), environment), secured);
    String variable = Environment.variable("CALLBOARD_TOKEN", environment);
    boolean byVariable = options.token() == null && variable != null;
    Token token = byVariable ? Token.of("CALLBOARD_TOKEN", variable) : options.token();
    ConnectionSettings access = new ConnectionSettings(servers, servers.tls() ? tls(ca, cert, key) : null, token);
    servers.addresses().forEach(access::checkTokenIsProtected);
    return access;
  }

  private static ChannelCredentials tls(PemFile ca, PemFile cert, PemFile key) {
    TlsChannelCredentials.Builder credentials = TlsChannelCredentials.newBuilder();
    if (ca != null) {
      credentials.trustManager(new ReloadingTrustManager(ca));
    }
    if (cert != null && key != null) {
      credentials.keyManager(new ReloadingKeyManager(cert, key));
    } else if (cert != null) {
      throw cert.error("also requires the certificate's private key: set certKey or CALLBOARD_CERT_KEY", null);
    } else if (key != null) {
      throw key.error("also requires the key's certificate: set cert or CALLBOARD_CERT", null);
    }
    return credentials.build();
  }

  private static List<String> addresses(List<String> given, UnaryOperator<String> environment) {
    List<String> named = ServerAddresses.split(given);
    String variable = Environment.variable("CALLBOARD_SERVER", environment);
    if (named.isEmpty() && variable != null) {
      named = ServerAddresses.split(List.of(variable));
    }
    return named.isEmpty() ? List.of(DEFAULT_SERVER) : named;
  }

  private static PemFile file(String option, String path, String variable, UnaryOperator<String> environment) {
    if (path != null) {
      return new PemFile(option, path);
    }
    String named = Environment.variable(variable, environment);
    return named == null ? null : new PemFile(variable, named);
  }

  /**
   * Returns the configured node addresses.
   *
   * @return one or more distinct host:port addresses
   */
  public List<String> addresses() {
    return servers.addresses();
  }

  /** Returns a channel builder for a configured or discovered node. */
  NettyChannelBuilder channel(String address) {
    checkTokenIsProtected(address);
    NettyChannelBuilder builder =
        tls == null ? NettyChannelBuilder.forTarget(address).usePlaintext() : NettyChannelBuilder.forTarget(address, tls);
    return token == null ? builder : builder.intercept(new TokenInterceptor(token));
  }

  private void checkTokenIsProtected(String address) {
    if (token != null && !servers.maySendToken(address)) {
      throw new IllegalArgumentException(
          "the token would be sent to " + address + " without TLS: use https://" + address
              + ", set CALLBOARD_CA, or use http://" + address + " if the network is trusted");
    }
  }

  /** Sends the token with every RPC. */
  private record TokenInterceptor(Token token) implements ClientInterceptor {
    @Override
    public <Q, P> ClientCall<Q, P> interceptCall(MethodDescriptor<Q, P> method, CallOptions options, Channel next) {
      return next.newCall(method, options.withCallCredentials(token));
    }
  }
}
