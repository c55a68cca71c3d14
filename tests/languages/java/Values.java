import io.callboard.sdk.Action;
import io.callboard.sdk.ActorId;
import io.callboard.sdk.JsonActor;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;

/** The Java type of the table of values. See ../README.md. */
public final class Values {
  public enum Colour {
    RED,
    BLUE
  }

  public static final class Sample {
    public Instant at;
    public Duration span;
    public Long whole;
    public Double real;
    public BigDecimal price;
    public byte[] bytes;
    public String text;
    public Colour colour;
    public List<Long> list;
    public Map<String, Long> map;
    public Map<String, Long> ranking;
  }

  public record State(Sample sample) {}

  public record Pass(String to, Sample sample) {}

  public record Shipment(String order) {}

  static final Action<Sample, Sample> KEEP = Action.json("keep", Sample.class, Sample.class);
  static final Action<Shipment, Void> EMIT = Action.json("emit", Shipment.class, Void.class);

  static final JsonActor<State> ACTOR =
      JsonActor.define("ValuesJava", State.class)
          .initial(() -> new State(new Sample()))
          .action(KEEP, (context, sample) -> context.reply(context.update(state -> new State(sample)).sample()))
          .action(
              Action.json("pass", Pass.class, Sample.class),
              (context, pass) -> {
                context.setState(new State(pass.sample()));
                return context.reply(context.call(ActorId.of(pass.to(), context.self().key()), KEEP, pass.sample()));
              })
          .action(
              Action.json("stamp", Void.class, Sample.class),
              (context, none) -> {
                Sample sample = new Sample();
                sample.at = Instant.now();
                return context.reply(sample);
              })
          .action(
              Action.json("touch", Void.class, Void.class),
              (context, none) -> {
                context.state().sample().text = "touched";
                return context.reply(null);
              })
          .action(
              Action.json("ship", Void.class, Void.class),
              (context, none) -> {
                context.tell(ActorId.of("sink.shipments").action(EMIT).with(new Shipment(context.self().key())));
                return context.reply(null);
              })
          .build();

  private Values() {}
}
