package io.callboard.sdk.samples;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.Action;
import io.callboard.sdk.ActorError;
import io.callboard.sdk.Context;
import io.callboard.sdk.ErrorCode;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.Reply;
import io.callboard.sdk.RetryPolicy;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.LocalDate;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Predicate;

/** The README's samples of long-running actions, retries and state migration. */
final class Reports {
  record Line(LocalDate day, BigDecimal amount) {}

  record State(String owner, List<Line> lines) {}

  record Range(LocalDate first, int days) {}

  static final Action<Range, Integer> WRITE = Action.json("write", Range.class, Integer.class);
  static final Action<String, Void> MAIL = Action.json("mail", String.class, Void.class);

  /** Simulates a mail server. */
  static Predicate<String> mailbox = address -> true;

  private Reports() {}

  static final JsonActor<State> REPORTS =
      JsonActor.define("Reports", State.class)
          .initial(() -> new State("", List.of()))
          .version(1, Reports::migrate)
          .action(WRITE, Reports::write)
          .turnTimeout(WRITE, Duration.ofMinutes(2))
          .action(MAIL, Reports::mail)
          .retry(MAIL, RetryPolicy.DEFAULT.withAttempts(20).withReasons("MAILBOX_FULL"))
          .outcomes(Duration.ofDays(1))
          .build();

  /** Version 1 renamed the field "name" to "owner". */
  static JsonNode migrate(JsonNode state, int version) {
    ObjectNode today = (ObjectNode) state;
    today.set("owner", today.remove("name"));
    return today;
  }

  static Reply<Integer> write(Context<State> context, Range range) {
    List<Line> lines = new ArrayList<>();
    for (int day = 0; day < range.days(); day++) {
      context.cancellation().throwIfCancelled();
      context.heartbeat();
      lines.add(new Line(range.first().plusDays(day), new BigDecimal("0.10")));
    }
    context.update(state -> new State(state.owner(), lines));
    return context.reply(lines.size());
  }

  static Reply<Void> mail(Context<State> context, String address) {
    if (!mailbox.test(address)) {
      throw new ActorError(ErrorCode.UNAVAILABLE, "MAIL_AWAY", "no mail server answers")
          .tryAgain(Duration.ofMinutes(5));
    }
    return context.reply((Void) null);
  }
}
