package io.callboard.sdk.internal;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.callboard.sdk.support.Certificates;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Tests how options and environment variables produce the connection settings. No test here opens a connection. */
class ConnectionSettingsTest {
  private static final String SECRET = "s3cr3t";

  @TempDir static Path folder;
  private static Certificates files;

  @BeforeAll
  static void certificates() throws IOException {
    files = new Certificates(folder);
  }

  private static ConnectionSettings access(String server, String token, Map<String, String> environment) {
    Token given = token == null ? null : Token.of("token", token);
    return ConnectionSettings.of(new ConnectionSettings.Options(List.of(server), null, null, null, given), environment::get);
  }

  private static String refusal(String server, String token, Map<String, String> environment) {
    String message = assertThrows(IllegalArgumentException.class, () -> access(server, token, environment)).getMessage();
    assertFalse(message.contains(SECRET), message);
    return message;
  }

  @Test
  void theAddressesComeFromAListACommaSeparatedStringOrTheEnvironment() {
    assertEquals(List.of("a:1", "b:2"), access("a:1,b:2, a:1,,", null, Map.of()).addresses());
    assertEquals(List.of("a:1", "dns:///b:2"), access("http://a:1/, dns:///b:2", null, Map.of()).addresses());
    assertEquals(List.of("a:1"), access("", null, Map.of("CALLBOARD_SERVER", "HTTPS://a:1/")).addresses());
    assertEquals(List.of("127.0.0.1:7070"), access(" ", null, Map.of("CALLBOARD_SERVER", "")).addresses());
  }

  @Test
  void aMixOfTlsAndPlaintextAddressesIsRejected() {
    String mixture = refusal("https://a:1,b:1", null, Map.of());
    assertEquals(
        "the server addresses mix schemes: TLS for https://a:1, but plain text for b:1; write https:// before each of them",
        mixture);
    refusal("http://a:1,b:1", null, Map.of("CALLBOARD_CA", files.path("ca.pem")));
    access("https://a:1,b:1", null, Map.of("CALLBOARD_CA", files.path("ca.pem")));
  }

  @Test
  void aTokenIsSentWithoutTlsOnlyIfAllowed() {
    for (String open : List.of("", "localhost:1", "127.0.0.1:1", "[::1]:1", "dns:///localhost:1", "http://a:1", "https://a:1")) {
      access(open, SECRET, Map.of());
    }
    access("a:1", SECRET, Map.of("CALLBOARD_CA", files.path("ca.pem")));
    for (String closed : List.of("a:1", "127.example.com:1", "127.0.0.1.example.com:1", "http://127.0.0.1:1,a:1")) {
      assertTrue(refusal(closed, SECRET, Map.of()).contains("without TLS: use https://"), closed);
    }
    assertTrue(refusal("a:1", null, Map.of("CALLBOARD_TOKEN", SECRET)).contains("set CALLBOARD_CA"));
  }

  @Test
  void discoveredNodesFollowTheSameTokenRules() {
    access("http://a:1", SECRET, Map.of()).channel("b:1");
    access("https://a:1", SECRET, Map.of()).channel("b:1");
    ConnectionSettings here = access("127.0.0.1:1", SECRET, Map.of());
    here.channel("127.0.0.1:2");
    assertThrows(IllegalArgumentException.class, () -> here.channel("b:1"));
  }

  @Test
  void aTokenThatIsAnInvalidHeaderValueIsRejectedAndNotShown() {
    assertEquals(
        "token provided an invalid token: character 7 of 10 is a control character or not ASCII",
        refusal("", SECRET + "\nabc", Map.of()));
    refusal("", SECRET + "é", Map.of());
    refusal("", " Bearer \n", Map.of());
    assertTrue(refusal("", null, Map.of("CALLBOARD_TOKEN", SECRET + "\0")).startsWith("CALLBOARD_TOKEN provided an invalid"));
    assertFalse(Token.of("token", SECRET).toString().contains(SECRET));
  }

  @Test
  void anInvalidPemFileIsNamedInTheError() throws IOException {
    Map<String, String> wrong =
        Map.of(
            files.path("nowhere.pem"), "does not exist",
            files.path("."), "cannot be read",
            files.write("empty.pem", ""), "is empty",
            files.path("ca.key"), "contains no certificate",
            files.write("damaged.pem", files.read("ca.pem").replaceFirst("MII", "MIX")), "damaged");
    wrong.forEach(
        (path, what) -> {
          String message = refusal("", null, Map.of("CALLBOARD_CA", path));
          assertTrue(message.startsWith("CALLBOARD_CA: the file " + path), message);
          assertTrue(message.contains(what), message);
        });
  }

  private static String keyRefusal(String cert, String key) {
    return refusal("", null, Map.of("CALLBOARD_CERT", files.path(cert), "CALLBOARD_CERT_KEY", files.path(key)));
  }

  @Test
  void aCertificateWithoutItsKeyIsRejectedWithAdvice() throws IOException {
    assertTrue(refusal("", null, Map.of("CALLBOARD_CERT", files.path("server.pem"))).contains("set certKey"));
    assertTrue(refusal("", null, Map.of("CALLBOARD_CERT_KEY", files.path("server.key"))).contains("set cert or"));
    assertTrue(keyRefusal("server.pem", "ca.key").contains("is not the key of the first certificate in"));
    assertTrue(keyRefusal("server.pem", "server.pem").contains("contains no private key"));
    files.openssl("pkey", "-in", "server.key", "-aes256", "-passout", "pass:x", "-out", "locked.key");
    assertTrue(keyRefusal("server.pem", "locked.key").contains("is encrypted; decrypt it with `openssl pkey -in"));
  }

  @Test
  void certificatesAndKeysAreReadHoweverTheyWerePasted() throws IOException {
    String pem = files.read("ca.pem");
    String pasted = "\uFEFF subject=/CN=Test CA\r\n" + pem.replace("\n", "\r\n") + "\r\nand another:\r\n" + pem.strip();
    Files.write(folder.resolve("wide.pem"), pasted.getBytes(StandardCharsets.UTF_16));
    assertEquals(2, new PemFile("ca", files.write("pasted.pem", pasted)).certificates().size());
    assertEquals(2, new PemFile("ca", files.path("wide.pem")).certificates().size());
    files.openssl("ecparam", "-name", "secp384r1", "-genkey", "-out", "old-ec.key");
    assertTrue(files.read("old-ec.key").contains("BEGIN EC PRIVATE KEY"));
    files.openssl("genrsa", "-traditional", "-out", "old-rsa.key", "2048");
    assertTrue(files.read("old-rsa.key").contains("BEGIN RSA PRIVATE KEY"));
    files.openssl("genpkey", "-algorithm", "RSA", "-out", "rsa.key");
    for (String name : List.of("old-ec", "old-rsa", "rsa")) {
      files.sign(name);
      files.write(name + ".key", "\uFEFF" + files.read(name + ".key").replace("\n", "\r\n"));
      Map<String, String> both =
          Map.of("CALLBOARD_CERT", files.path(name + ".pem"), "CALLBOARD_CERT_KEY", files.path(name + ".key"));
      access("", null, both);
    }
  }
}
