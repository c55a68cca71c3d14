package io.callboard.sdk.internal;

import io.callboard.gateway.v1.InvokeRequest;
import io.callboard.gateway.v1.InvokeResponse;
import io.callboard.gateway.v1.InvokeStreamResponse;
import io.callboard.sdk.CallException;
import io.callboard.type.v1.ActorId;
import java.util.function.BiConsumer;

/** The stream to a configured address. After it ends, the next call reopens it. Confined to the event loop. */
final class PrimaryStream implements RoutedStream, StreamTransport.Observer {
  private final NodeSelector<NodeChannel> nodes;
  private final String address;
  private final DirectStreams direct;
  private final boolean routing;
  private final StreamTransport transport;
  /** Each stream has its own table, because a node sends only changes, and a later failover may return to the stream. */
  private final RouteTable routes = new RouteTable();

  PrimaryStream(NodeSelector<NodeChannel> nodes, NodeChannel link, DirectStreams direct, boolean routing) {
    this.nodes = nodes;
    this.address = link.address();
    this.direct = direct;
    this.routing = routing;
    this.transport = new StreamTransport(link, routing, this);
  }

  RouteTable routes() {
    return routes;
  }

  @Override
  public Runnable send(InvokeRequest request, BiConsumer<InvokeResponse, CallException> done) {
    return transport.send(
        request,
        (reply, error) -> {
          if (error != null) {
            nodes.failed(address, error);
          }
          done.accept(reply, error);
        });
  }

  @Override
  public boolean takesCalls() {
    return address.equals(nodes.address());
  }

  @Override
  public boolean binds(ActorId actor) {
    return routes.hasTypeOf(actor);
  }

  @Override
  public void received(InvokeStreamResponse message) {
    if (routing && message.hasRoutes() && message.hasIdentity()) {
      routes.update(message.getIdentity(), message.getRoutes());
      if (takesCalls()) {
        direct.retain(routes);
      }
    }
  }

  @Override
  public CallException ended(CallException cause) {
    routes.clear();
    return cause;
  }
}
