package io.callboard.sdk.samples;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.Host;
import io.callboard.sdk.support.RealNode;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.Socket;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Runs the README's web application as a process, against a real node. */
@Timeout(RealNode.TIMEOUT_S)
class WebAppTest {
  @Test
  void aRequestInFlightAtSigtermStillReachesItsActor() throws Exception {
    // The node's own host serves another type, so only the application can run Counter.
    try (RealNode node = new RealNode(Host.builder().actor(Letters.LETTERS))) {
      Process app = start(node.server);
      try {
        int port = Integer.parseInt(app.inputReader().readLine().replace("listening on port ", ""));
        try (Socket socket = new Socket("127.0.0.1", port)) {
          assertEquals("HTTP/1.1 200 OK", send(socket, "GET /ready HTTP/1.1\r\n\r\n").readLine());
        }
        try (Socket socket = new Socket("127.0.0.1", port)) {
          String head = "POST /add HTTP/1.1\r\nContent-Length: 1\r\nExpect: 100-continue\r\nConnection: close\r\n\r\n";
          BufferedReader response = send(socket, head);
          assertEquals("HTTP/1.1 100 Continue", response.readLine());
          app.toHandle().destroy();
          RealNode.until(() -> isListening(port), listening -> !listening);
          // The handler calls the actor only now, after the shutdown has begun.
          socket.getOutputStream().write('7');
          List<String> lines = response.lines().toList();
          assertTrue(lines.contains("HTTP/1.1 200 OK"), lines.toString());
          assertEquals("7", lines.getLast());
        }
        assertEquals(0, app.waitFor());
      } finally {
        app.destroyForcibly();
      }
    }
  }

  private static Process start(String server) throws IOException {
    String java = ProcessHandle.current().info().command().orElseThrow();
    String classPath = System.getProperty("java.class.path");
    ProcessBuilder app =
        new ProcessBuilder(java, "-XX:-UsePerfData", "-XX:TieredStopAtLevel=1", "-cp", classPath, WebApp.class.getName(), "0");
    app.environment().put("CALLBOARD_SERVER", server);
    return app.redirectError(ProcessBuilder.Redirect.INHERIT).start();
  }

  private static BufferedReader send(Socket socket, String request) throws IOException {
    socket.getOutputStream().write(request.getBytes(UTF_8));
    return new BufferedReader(new InputStreamReader(socket.getInputStream(), UTF_8));
  }

  private static boolean isListening(int port) {
    try (Socket socket = new Socket("127.0.0.1", port)) {
      return socket.isConnected();
    } catch (IOException e) {
      return false;
    }
  }
}
