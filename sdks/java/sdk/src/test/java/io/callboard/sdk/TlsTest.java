package io.callboard.sdk;

import static io.callboard.sdk.support.Adder.ADD;
import static io.callboard.sdk.support.Adder.U1;
import static io.callboard.sdk.support.Adder.total;
import static io.callboard.sdk.support.Errors.failure;
import static io.callboard.sdk.support.FakeSession.run;
import static io.callboard.sdk.support.FakeSession.text;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.host.v1.Welcome;
import io.callboard.sdk.support.Adder;
import io.callboard.sdk.support.Adder.Add;
import io.callboard.sdk.support.Adder.Total;
import io.callboard.sdk.support.Certificates;
import io.callboard.sdk.support.FakeAuthenticator;
import io.callboard.sdk.support.FakeNode;
import io.callboard.sdk.support.FakeNode.StreamedCall;
import io.callboard.sdk.support.FakeNode.SubscribeCall;
import io.callboard.sdk.support.FakeNode.UnaryCall;
import io.callboard.sdk.support.FakeSession;
import io.callboard.sdk.support.HostLog;
import io.callboard.type.v1.NodeAddress;
import io.grpc.InsecureServerCredentials;
import io.grpc.ServerCredentials;
import io.grpc.Status;
import io.grpc.TlsServerCredentials.ClientAuth;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Tests hosts and clients against nodes with TLS and authentication. */
@Timeout(180)
class TlsTest {
  @TempDir static Path folder;
  private static Certificates files;

  private final FakeAuthenticator auth = new FakeAuthenticator();
  /**
   * The resources to close after the test. Nodes are closed first, because a closing host waits for
   * the nodes that are still running.
   */
  private final List<AutoCloseable> open = new ArrayList<>();

  @BeforeAll
  static void certificates() throws IOException {
    files = new Certificates(folder);
    files.key("client.key");
    files.sign("client");
  }

  @AfterEach
  void close() throws Exception {
    for (AutoCloseable thing : open) {
      thing.close();
    }
  }

  private <T extends AutoCloseable> T opened(T thing) {
    open.add(thing);
    return thing;
  }

  private FakeNode node(ServerCredentials credentials) {
    return opened(new FakeNode(0, credentials, auth));
  }

  private FakeNode tlsNode() throws IOException {
    return node(files.server(ClientAuth.NONE));
  }

  private FakeNode plainNode() {
    return node(InsecureServerCredentials.create());
  }

  private Host host(Host.Builder builder) {
    return opened(builder.drainOnSignal(false).actor(Adder.define().build()).start());
  }

  private static void works(Client client, FakeNode node) throws Exception {
    CompletableFuture<Total> reply = client.callAsync(U1, ADD, new Add(1));
    ((StreamedCall) node.call()).answer(total(1));
    assertEquals(new Total(1), reply.get());
  }

  @Test
  void everyCallAndSessionIsEncryptedAndSendsTheToken() throws Exception {
    FakeNode node = tlsNode();
    String server = "https://" + node.address();
    Client.Builder builder = FakeNode.clientBuilder().server(server).ca(files.path("ca.pem")).token(" Bearer k1\r\n");
    works(opened(builder.build()), node);
    assertEquals("InvokeStream Bearer k1", auth.next());
    Client unary = opened(builder.transport(Transport.UNARY).build());
    CompletableFuture<Total> reply = unary.callAsync(U1, ADD, new Add(1));
    ((UnaryCall) node.call()).answer(total(1).getResponse());
    reply.get();
    assertEquals("Invoke Bearer k1", auth.next());
    unary.subscribe("news");
    assertEquals("Subscribe Bearer k1", auth.next());
    host(Host.builder().server(server).ca(files.path("ca.pem")).token("k2"));
    FakeSession session = node.session();
    assertEquals("Connect Bearer k2", auth.next());
    session.send(run("T", "a", 1, "add", "{\"amount\":1}"));
    assertEquals("{\"total\":1}", text(session.result().getReply()));
  }

  @Test
  void renewedClientCertificatesAreUsed() throws Exception {
    // Reserve the port, so that no other program takes it while no node is listening.
    Socket kept = opened(new Socket());
    kept.setReuseAddress(true);
    kept.bind(new InetSocketAddress("127.0.0.1", 0));
    int port = kept.getLocalPort();
    FakeNode node = opened(new FakeNode(port, files.server(ClientAuth.REQUIRE), auth));
    files.write("mine.pem", files.read("client.pem"));
    files.write("mine.key", files.read("client.key"));
    files.write("trusted.pem", files.read("ca.pem"));
    Client.Builder builder = FakeNode.clientBuilder().server(node.address()).ca(files.path("trusted.pem"));
    Client client = opened(builder.cert(files.path("mine.pem")).certKey(files.path("mine.key")).build());
    works(client, node);
    node.close();
    Certificates later = new Certificates(Files.createDirectory(folder.resolve("later")));
    later.openssl("genrsa", "-traditional", "-out", "client.key", "2048");
    later.sign("client");
    files.write("mine.pem", later.read("client.pem"));
    files.write("mine.key", later.read("client.key"));
    files.write("trusted.pem", later.read("ca.pem"));
    works(client, opened(new FakeNode(port, later.server(ClientAuth.REQUIRE), auth)));
  }

  @Test
  void discoveredNodesAlsoUseTls() throws Exception {
    FakeNode one = tlsNode();
    FakeNode two = tlsNode();
    host(Host.builder().server("https://localhost:" + one.port()).ca(files.path("ca.pem")));
    NodeAddress.Builder other = NodeAddress.newBuilder().setNodeId(2).setAddress(two.address());
    one.welcome(Welcome.newBuilder().setProtocolMajor(1).setNodeId(1).addNodes(other)).accept();
    two.session();
  }

  @Test
  void tlsMisconfigurationsAreExplained() throws Exception {
    String tls = tlsNode().address();
    String plain = plainNode().address();
    String asking = node(files.server(ClientAuth.REQUIRE)).address();
    Map<Client.Builder, String> wrong =
        Map.of(
            FakeNode.clientBuilder().server(tls), "if the node uses TLS, start its address with https://",
            FakeNode.clientBuilder().server("https://" + plain), "the node does not use TLS: prefix its address with http://",
            FakeNode.clientBuilder().server("https://" + tls), "set ca or CALLBOARD_CA to the file that contains",
            FakeNode.clientBuilder().server(asking).ca(files.path("ca.pem")), "set cert and certKey, or CALLBOARD_CERT");
    CallOptions soon = CallOptions.DEFAULT.withTimeout(Duration.ofSeconds(3));
    Map<Client, String> lost = new HashMap<>();
    wrong.forEach((way, advice) -> lost.put(opened(way.token("k1").build()), advice));
    long end = System.nanoTime() + FakeNode.TIMEOUT.toNanos();
    while (!lost.isEmpty()) {
      Map<Client, CompletableFuture<Total>> replies = new HashMap<>();
      lost.keySet().forEach(client -> replies.put(client, client.callAsync(U1, ADD, new Add(1), soon)));
      replies.forEach(
          (client, reply) -> {
            String message = failure(reply).getMessage();
            // Repeat until the expected hint appears. A call may time out before its handshake
            // fails, and the node's TLS alert is sometimes lost when the node disconnects.
            if (message.contains(lost.get(client))) {
              lost.remove(client);
            } else {
              assertTrue(System.nanoTime() - end < 0, message);
            }
          });
    }
    assertEquals(0, auth.waiting(), "an untrusted node must not receive the token");
  }

  @Test
  void aPendingCallSurvivesTheExpiryOfARenewedToken() throws Exception {
    FakeNode node = plainNode();
    AtomicInteger asked = new AtomicInteger();
    Client client =
        opened(FakeNode.clientBuilder().server(node.address()).token(() -> "t" + asked.incrementAndGet()).build());
    CompletableFuture<Total> reply = client.callAsync(U1, ADD, new Add(1));
    ((StreamedCall) node.call()).breakStream(Status.UNAUTHENTICATED.withDescription("the token has ended"));
    ((StreamedCall) node.call()).answer(total(1));
    reply.get();
    // An attempt that fails to connect in time also consumes a token.
    assertEquals("InvokeStream Bearer t" + (asked.get() - 1), auth.next());
    assertEquals("InvokeStream Bearer t" + asked.get(), auth.next());
  }

  @Test
  void aSubscriptionSurvivesTokenExpiryButNotAPermissionError() throws Exception {
    FakeNode node = plainNode();
    Client client = opened(FakeNode.clientBuilder().server(node.address()).token("t").build());
    Subscription news = client.subscribe("news");
    ((SubscribeCall) node.call()).end(Status.UNAUTHENTICATED.withDescription("the token has ended"));
    ((SubscribeCall) node.call()).end(Status.PERMISSION_DENIED.withDescription("no rule allows it"));
    assertEquals("no rule allows it", assertThrows(CallException.class, () -> news.next(FakeNode.TIMEOUT)).getMessage());
  }

  @Test
  void aTemporaryTokenFailureDoesNotFailTheCall() throws Exception {
    FakeNode node = plainNode();
    AtomicInteger asked = new AtomicInteger();
    Client client =
        opened(
            FakeNode.clientBuilder()
                .server(node.address())
                .token(
                    () -> {
                      if (asked.incrementAndGet() == 1) {
                        throw new IOException("nobody answers");
                      }
                      return "t";
                    })
                .build());
    works(client, node);
  }

  @Test
  void aRejectedCallFailsWithoutARetry() throws Exception {
    auth.refuse("Bearer old", Status.UNAUTHENTICATED.withDescription("the key has ended"));
    auth.refuse("Bearer low", Status.PERMISSION_DENIED.withDescription("no rule allows it"));
    FakeNode node = plainNode();
    for (Transport transport : Transport.values()) {
      for (String token : List.of("old", "low")) {
        Client client = opened(FakeNode.clientBuilder().server(node.address()).transport(transport).token(token).build());
        CallException error = failure(client.callAsync(U1, ADD, new Add(1)));
        boolean old = token.equals("old");
        assertEquals(old ? "UNAUTHENTICATED" : "PERMISSION_DENIED", error.reason());
        assertEquals(old ? ErrorCode.UNAUTHENTICATED : ErrorCode.PERMISSION_DENIED, error.code());
        assertEquals(old ? "the key has ended" : "no rule allows it", error.getMessage());
        auth.next();
        assertEquals(0, auth.waiting());
      }
    }
  }

  @Test
  void aHostRejectedAtStartupFailsWithTheErrorFromTheNode() {
    auth.refuse("Bearer old", Status.UNAUTHENTICATED.withDescription("the key has ended"));
    Host host = host(Host.builder().server(plainNode().address()).token("old"));
    CallException error = assertThrows(CallException.class, host::awaitShutdown);
    assertEquals("UNAUTHENTICATED", error.reason());
    assertEquals("the key has ended", error.getMessage());
  }

  @Test
  void aHostWhoseKeyIsChangedLogsTheErrorAndReconnects() throws Exception {
    FakeNode node = plainNode();
    try (HostLog log = new HostLog()) {
      Host host = host(Host.builder().server(node.address()).token("k1"));
      FakeSession session = node.session();
      host.awaitReady(FakeNode.TIMEOUT);
      auth.refuse("Bearer k1", Status.UNAUTHENTICATED.withDescription("the key has ended"));
      session.close(Status.UNAVAILABLE);
      log.await("the key has ended");
      auth.admit("Bearer k1");
      node.session();
    }
  }
}
