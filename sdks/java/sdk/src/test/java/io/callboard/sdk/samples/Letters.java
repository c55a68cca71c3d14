package io.callboard.sdk.samples;

import io.callboard.sdk.Action;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.Client;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.JsonActor;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Optional;

/** The README's authentication samples. */
final class Letters {
  private Letters() {}

  static final Action<Void, String> OPEN = Action.json("open", Void.class, String.class);

  static final JsonActor<String> LETTERS =
      JsonActor.define("Letters", String.class)
          .initial(() -> "Dear Alice")
          .action(
              OPEN,
              (context, none) -> {
                String owner = "jwt:" + context.self().key();
                if (!context.principal().equals(Optional.of(owner))) {
                  throw new ActorError(ErrorCode.PERMISSION_DENIED, "NOT_YOURS", "only " + owner + " may");
                }
                return context.reply(context.state());
              })
          .build();

  static Client connect() {
    Client client =
        Client.builder().server("https://node1:7070").ca("ca.pem").token(Letters::token).build();
    return client;
  }

  private static String token() throws IOException {
    return Files.readString(Path.of("token"));
  }
}
