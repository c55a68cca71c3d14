import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.Client;
import io.callboard.sdk.Host;
import io.callboard.sdk.JsonActor;
import java.util.List;

/** The Java host of tests/proxy/languages_tests.py. */
public final class Relay {
  public record State(long total, long told) {}

  public record Pass(long amount, List<String> route) {}

  public record Note(long amount) {}

  public record Hops(int hops) {}

  static final Action<Pass, Hops> PASS = Action.json("pass", Pass.class, Hops.class);
  static final Action<Note, Void> NOTE = Action.json("note", Note.class, Void.class);

  static final JsonActor<State> ACTOR =
      JsonActor.define("RelayJava", State.class)
          .initial(() -> new State(0, 0))
          .action(
              PASS,
              (context, pass) -> {
                context.update(state -> new State(state.total() + pass.amount(), state.told()));
                List<String> route = pass.route();
                if (route.isEmpty()) {
                  return context.reply(new Hops(1));
                }
                ActorId target = ActorId.of(route.get(0), context.self().key());
                context.tell(target.action(NOTE).with(new Note(pass.amount())));
                Pass rest = new Pass(pass.amount(), route.subList(1, route.size()));
                return context.reply(new Hops(context.call(target, PASS, rest).hops() + 1));
              })
          .action(
              NOTE,
              (context, note) -> {
                context.update(state -> new State(state.total(), state.told() + note.amount()));
                return context.reply(null);
              })
          .build();

  public static void main(String[] args) throws Exception {
    Host.Builder host = Host.builder();
    if (Script.DIRECTORY == null) {
      host.actor(ACTOR).actor(Values.ACTOR);
    } else {
      host.workflow(Script.WORKFLOW).stream(Writer.TOKENS).actor(Writer.define(Client.builder().build()));
    }
    host.start().awaitShutdown();
  }

  private Relay() {}
}
