package io.callboard.sdk.internal;

import io.grpc.ManagedChannel;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.netty.channel.ChannelOption;
import io.grpc.netty.shaded.io.netty.channel.socket.nio.NioSocketChannel;
import java.util.concurrent.TimeUnit;

/** A gRPC channel to one node, served by the event loop of the host or client. */
record NodeChannel(IoLoop loop, String address, ManagedChannel channel) {
  /** The connect timeout. */
  static final int CONNECT_TIMEOUT_MS = 5_000;
  private static final int INBOUND_BYTES_MAX = 64 * 1024 * 1024;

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
  static NodeChannel create(IoLoop loop, ConnectionSettings access, String address, boolean failover) {
    NettyChannelBuilder builder = access.channel(address);
    if (ServerAddresses.isOnThisMachine(address)) {
      // Bypass any configured proxy, which would resolve a loopback address to its own machine.
      builder.proxyDetector(target -> null);
    }
    ManagedChannel channel =
        builder
            .eventLoopGroup(loop.group())
            .channelType(NioSocketChannel.class)
            .withOption(ChannelOption.CONNECT_TIMEOUT_MILLIS, CONNECT_TIMEOUT_MS)
            .executor(Runnable::run)
            .maxInboundMessageSize(INBOUND_BYTES_MAX)
            .keepAliveTime(failover ? 10 : 20, TimeUnit.SECONDS)
            .keepAliveTimeout(failover ? 5 : 10, TimeUnit.SECONDS)
            .keepAliveWithoutCalls(true)
            .build();
    return new NodeChannel(loop, address, channel);
  }

  /** Resets gRPC's connect backoff, so that only the SDK's own backoff delays the next stream. */
  void reconnectNow() {
    channel.resetConnectBackoff();
  }

  /** Closes the connection. */
  void close() {
    channel.shutdownNow();
  }
}
