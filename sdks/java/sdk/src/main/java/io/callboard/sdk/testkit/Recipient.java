package io.callboard.sdk.testkit;

import io.callboard.host.v1.Turn;
import io.callboard.sdk.internal.TurnReplies;
import io.callboard.sdk.internal.TurnToken;
import java.util.Map;

/** Receives a turn's reply metadata and stream messages on behalf of its caller. */
interface Recipient {
  /** Ignores metadata and messages. */
  Recipient NONE = entries -> {};

  /** Receives the reply metadata of a successful turn. */
  void replyMetadata(Map<String, String> entries);

  /** Returns the turn's flow control window, or 0 if its messages are not read. */
  default int windowBytes() {
    return 0;
  }

  /** Returns the sink for the turn's messages. */
  default TurnReplies replies(Turn turn, TurnToken token) {
    return new TurnReplies(turn, token, message -> {});
  }
}
