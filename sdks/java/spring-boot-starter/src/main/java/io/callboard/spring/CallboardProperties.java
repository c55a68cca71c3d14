package io.callboard.spring;

import io.callboard.sdk.Client;
import io.callboard.sdk.Host;
import io.callboard.sdk.HostMode;
import io.callboard.sdk.Transport;
import io.callboard.sdk.internal.Environment;
import io.callboard.sdk.internal.HostEnvironment;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Consumer;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.bind.ConstructorBinding;
import org.springframework.boot.context.properties.bind.DefaultValue;

/**
 * The {@code callboard.*} properties. Spring also binds the SDK's CALLBOARD_* environment variables to them.
 *
 * @param server Comma-separated node addresses, prefixed with https:// for TLS. Defaults to 127.0.0.1:7070.
 * @param system System (namespace) of the hosted types and of the client's calls.
 * @param token API key or JWT.
 * @param ca Path of a PEM file with the CA certificates to trust.
 * @param cert Path of a PEM file with the client certificate for mutual TLS.
 * @param certKey Path of a PEM file with the private key of the client certificate.
 * @param client Settings of the client.
 * @param host Settings of the host.
 */
@ConfigurationProperties("callboard")
public record CallboardProperties(
    List<String> server,
    @DefaultValue("default") String system,
    String token,
    String ca,
    String cert,
    String certKey,
    @DefaultValue ClientProperties client,
    @DefaultValue HostProperties host) {

  /**
   * The {@code callboard.client.*} properties.
   *
   * @param timeout Timeout of calls that do not specify one.
   * @param transport How calls are sent.
   * @param routing Whether calls go directly to the nodes that own the actors. Defaults to CALLBOARD_ROUTING, or true.
   */
  public record ClientProperties(
      @DefaultValue("30s") Duration timeout, @DefaultValue("stream") Transport transport, Boolean routing) {

    /** Binds the properties. */
    @ConstructorBinding
    public ClientProperties {}

    /** Uses the default for routing. */
    public ClientProperties(Duration timeout, Transport transport) {
      this(timeout, transport, null);
    }
  }

  /**
   * The {@code callboard.host.*} properties.
   *
   * @param mode Whether the host serves all nodes of the cluster or only the configured one.
   * @param version Version of the host's code, for rollouts.
   * @param labels Labels that describe the host.
   * @param credits Maximum number of concurrent turns. Defaults to CALLBOARD_HOST_CONCURRENCY, or 1024.
   * @param startupTimeout How long startup waits for a node to accept the actor types. Zero starts without waiting.
   * @param drainTimeout How long shutdown waits for running turns. Defaults to CALLBOARD_HOST_DRAIN_SECONDS, or 25s.
   */
  public record HostProperties(
      @DefaultValue("cluster") HostMode mode,
      String version,
      @DefaultValue Map<String, String> labels,
      int credits,
      @DefaultValue("60s") Duration startupTimeout,
      Duration drainTimeout) {

    /** Applies the SDK's defaults to the properties that are not set. */
    public HostProperties {
      credits = credits == 0 ? HostEnvironment.credits() : credits;
      drainTimeout = drainTimeout == null ? HostEnvironment.drainTimeout() : drainTimeout;
    }
  }

  Client.Builder clientBuilder() {
    Client.Builder builder = Client.builder().timeout(client.timeout()).transport(client.transport());
    Optional.ofNullable(client.routing()).ifPresent(builder::routing);
    ifSet(addresses(), builder::server);
    ifSet(system, builder::system);
    ifSet(token, builder::token);
    ifSet(ca, builder::ca);
    ifSet(cert, builder::cert);
    ifSet(certKey, builder::certKey);
    return builder;
  }

  Host.Builder hostBuilder() {
    Host.Builder builder =
        Host.builder().mode(host.mode()).labels(host.labels()).credits(host.credits()).drainTimeout(host.drainTimeout());
    ifSet(addresses(), builder::server);
    ifSet(system, builder::system);
    ifSet(token, builder::token);
    ifSet(ca, builder::ca);
    ifSet(cert, builder::cert);
    ifSet(certKey, builder::certKey);
    ifSet(host.version(), builder::version);
    return builder;
  }

  /** Joins the list again, because Spring splits a quoted variable at its commas. */
  private String addresses() {
    return server == null ? null : String.join(",", server);
  }

  /** Spring passes variables on unchanged, so this removes quotes and ignores blank values as the SDK does. */
  private static void ifSet(String value, Consumer<String> setter) {
    Optional.ofNullable(Environment.clean(value)).ifPresent(setter);
  }

  /** Omits the token, so that it cannot appear in a log. */
  @Override
  public String toString() {
    return "CallboardProperties[server=" + server + ", system=" + system + ", client=" + client + ", host=" + host + "]";
  }
}
