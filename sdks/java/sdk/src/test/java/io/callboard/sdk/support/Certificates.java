package io.callboard.sdk.support;

import io.grpc.ServerCredentials;
import io.grpc.TlsServerCredentials;
import io.grpc.TlsServerCredentials.ClientAuth;
import java.io.File;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/**
 * A temporary CA and the certificates that it signs. They are created with the openssl command, as users create theirs.
 */
public final class Certificates {
  private final Path folder;

  /** Creates ca.pem, and server.pem with server.key for localhost. */
  public Certificates(Path folder) throws IOException {
    this.folder = folder;
    key("ca.key");
    openssl("req", "-x509", "-new", "-key", "ca.key", "-subj", "/CN=Test CA", "-days", "2", "-out", "ca.pem");
    key("server.key");
    sign("server");
  }

  /** Returns the path of a file. */
  public String path(String name) {
    return folder.resolve(name).toString();
  }

  /** Writes a file. */
  public String write(String name, String text) throws IOException {
    return Files.writeString(folder.resolve(name), text).toString();
  }

  /** Returns the content of a file. */
  public String read(String name) throws IOException {
    return Files.readString(folder.resolve(name));
  }

  /** Generates an EC key. */
  public void key(String file) throws IOException {
    openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", file);
  }

  /** Creates the certificate NAME.pem for the key in NAME.key. */
  public void sign(String name) throws IOException {
    write("names.cnf", "subjectAltName=IP:127.0.0.1,DNS:localhost\n");
    openssl("req", "-new", "-key", name + ".key", "-subj", "/CN=" + name, "-out", name + ".csr");
    openssl(
        "x509", "-req", "-in", name + ".csr", "-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial", "-days", "2",
        "-extfile", "names.cnf", "-out", name + ".pem");
  }

  /** Returns TLS credentials for a node, with the given client certificate policy. */
  public ServerCredentials server(ClientAuth clients) throws IOException {
    return TlsServerCredentials.newBuilder()
        .keyManager(new File(path("server.pem")), new File(path("server.key")))
        .trustManager(new File(path("ca.pem")))
        .clientAuth(clients)
        .build();
  }

  /** Runs openssl in the certificate directory. */
  public void openssl(String... arguments) throws IOException {
    List<String> command = new ArrayList<>(List.of("openssl"));
    command.addAll(List.of(arguments));
    Process process = new ProcessBuilder(command).directory(folder.toFile()).redirectErrorStream(true).start();
    String said = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
    if (process.onExit().join().exitValue() != 0) {
      throw new AssertionError(command + ": " + said);
    }
  }
}
