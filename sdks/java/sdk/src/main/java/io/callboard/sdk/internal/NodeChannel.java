package io.callboard.sdk.internal;

import io.grpc.ManagedChannel;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.netty.channel.ChannelOption;
import io.grpc.netty.shaded.io.netty.channel.socket.nio.NioSocketChannel;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;

/** A gRPC channel to one node, served by the event loop of the host or client. */
public final class NodeChannel {
  /** The connect timeout. */
  static final int CONNECT_TIMEOUT_MS = 5_000;
  private static final int INBOUND_BYTES_MAX = 64 * 1024 * 1024;

  private final IoLoop loop;
  private final String address;
  private final ManagedChannel channel;

  /**
   * Creates the channel, which connects when the first stream is opened.
   *
   * @param loop the event loop that serves the connection
   * @param access the connection settings
   * @param address host:port
   * @param failover true if the client has other nodes to fail over to. Keepalive pings then detect
   *     an unresponsive node sooner, so that calls can be retried before their default timeout
   * @throws IllegalArgumentException if the address is invalid, or the token would be sent without
   *     TLS
   */
  public NodeChannel(IoLoop loop, ConnectionSettings access, String address, boolean failover) {
    this.loop = loop;
    this.address = address;
    Executor direct = Runnable::run;
    NettyChannelBuilder builder = access.channel(address);
    if (ServerAddresses.isOnThisMachine(address)) {
      // Bypass any configured proxy, which would resolve a loopback address to its own machine.
      builder.proxyDetector(target -> null);
    }
    channel =
        builder
            .eventLoopGroup(loop.group())
            .channelType(NioSocketChannel.class)
            .withOption(ChannelOption.CONNECT_TIMEOUT_MILLIS, CONNECT_TIMEOUT_MS)
            .executor(direct)
            .maxInboundMessageSize(INBOUND_BYTES_MAX)
            .keepAliveTime(failover ? 10 : 20, TimeUnit.SECONDS)
            .keepAliveTimeout(failover ? 5 : 10, TimeUnit.SECONDS)
            .keepAliveWithoutCalls(true)
            .build();
  }

  /**
   * Returns the event loop that serves the connection.
   *
   * @return never null
   */
  public IoLoop loop() {
    return loop;
  }

  /**
   * Returns the node's address.
   *
   * @return host:port
   */
  public String address() {
    return address;
  }

  /**
   * Returns the gRPC channel.
   *
   * @return never null
   */
  public ManagedChannel channel() {
    return channel;
  }

  /** Resets gRPC's connect backoff, so that only the SDK's own backoff delays the next stream. */
  public void reconnectNow() {
    channel.resetConnectBackoff();
  }

  /** Closes the connection. */
  public void close() {
    channel.shutdownNow();
  }
}
