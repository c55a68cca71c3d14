package io.callboard.sdk.testkit;

import io.callboard.host.v1.Turn;
import io.callboard.sdk.internal.TurnReplies;
import io.callboard.sdk.internal.TurnToken;
import java.util.Map;

/** The caller of a turn, as far as it takes more than the reply. */
interface Recipient {
  /** Takes only the reply. */
  Recipient NONE = entries -> {};

  /** Told the reply metadata of a turn that went well. */
  void replyMetadata(Map<String, String> entries);

  /** The turn's window; 0 if its messages are not read. */
  default int windowBytes() {
    return 0;
  }

  /** Where the turn's messages go. */
  default TurnReplies replies(Turn turn, TurnToken token) {
    return new TurnReplies(turn, token, message -> {});
  }
}
