import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ObjectNode;
import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.Context;
import io.callboard.sdk.Host;
import io.callboard.sdk.JsonActor;
import io.callboard.sdk.Reply;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;

/** The Java host of the deployment test (tests/src/deploys.rs). The argument selects the version. */
public final class Accounts {
  /** A numbered call. */
  record Entry(long n, long amount) {}

  /** A one-way call that the account must send. */
  record TellTarget(String key, long delay_ms, long n, long amount) {}

  /** A call that also triggers a one-way call. */
  record Tell(long n, long amount, TellTarget tell) {
    Entry entry() {
      return new Entry(n, amount);
    }
  }

  /** The host version that replied. */
  record Version(int version) {}

  /** The state of version 1. */
  record Total(long total, List<Long> entries) {}

  /** The state from version 2 on. */
  record Balance(long balance, List<Long> entries, String owner, Entry last) {}

  static final Action<Entry, Version> ADD = Action.json("add", Entry.class, Version.class);
  static final Action<Tell, Version> TELL = Action.json("tell", Tell.class, Version.class);
  static final Action<Entry, Version> GIFT = Action.json("gift", Entry.class, Version.class);

  private Accounts() {}

  static void tell(Context<?> context, TellTarget told) {
    Entry entry = new Entry(told.n(), told.amount());
    context.tell(ActorId.of("Account", told.key()).action(ADD).with(entry), Duration.ofMillis(told.delay_ms()));
  }

  static List<Long> with(List<Long> entries, long number) {
    List<Long> more = new ArrayList<>(entries);
    more.add(number);
    return more;
  }

  static Reply<Version> addTotal(Context<Total> context, Entry entry) {
    context.update(state -> new Total(state.total() + entry.amount(), with(state.entries(), entry.n())));
    return context.reply(new Version(1));
  }

  static Reply<Version> addBalance(Context<Balance> context, Entry entry) {
    context.update(
        state ->
            new Balance(
                state.balance() + entry.amount(), with(state.entries(), entry.n()), state.owner(), entry));
    return context.reply(new Version(2));
  }

  static JsonActor<Total> first() {
    return JsonActor.define("Account", Total.class)
        .initial(() -> new Total(0, List.of()))
        .action(ADD, Accounts::addTotal)
        .action(
            TELL,
            (context, argument) -> {
              tell(context, argument.tell());
              return addTotal(context, argument.entry());
            })
        .action(GIFT, Accounts::addTotal)
        .build();
  }

  static JsonActor.Builder<Balance> second() {
    return JsonActor.define("Account", Balance.class)
        .initial(() -> new Balance(0, List.of(), "", null))
        .action(ADD, Accounts::addBalance)
        .action(
            TELL,
            (context, argument) -> {
              tell(context, argument.tell());
              return addBalance(context, argument.entry());
            });
  }

  /** Renames the field {@code old} to "balance". Throws if the field is missing. */
  static JsonNode rename(JsonNode state, String old) {
    ObjectNode renamed = (ObjectNode) state;
    if (!renamed.has(old)) {
      throw new IllegalStateException("there is no " + old);
    }
    return renamed.<ObjectNode>set("balance", renamed.remove(old)).put("owner", "");
  }

  public static void main(String[] arguments) throws Exception {
    JsonActor<?> account =
        switch (arguments[0]) {
          case "1" -> first();
          case "2" -> second().version(1, (state, version) -> rename(state, "total")).build();
          // The migration always fails, because no state has this field.
          case "3" -> second().version(2, (state, version) -> rename(state, "saldo")).build();
          // Version 4 restores the removed action.
          default -> second()
              .version(1, (state, version) -> rename(state, "total"))
              .action(GIFT, Accounts::addBalance)
              .build();
        };
    Host.builder().actor(account).start().awaitShutdown();
  }
}
