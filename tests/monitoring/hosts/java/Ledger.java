import io.callboard.sdk.Action;
import io.callboard.sdk.Host;
import io.callboard.sdk.JsonActor;
import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.sdk.autoconfigure.AutoConfiguredOpenTelemetrySdk;

/** The third actor in the trace. It receives a one-way call from the Stock actor. */
public final class Ledger {
  record Book(long noted) {}

  private Ledger() {}

  public static void main(String[] args) throws Exception {
    OpenTelemetry telemetry =
        AutoConfiguredOpenTelemetrySdk.builder().setResultAsGlobal().build().getOpenTelemetrySdk();
    Tracer tracer = telemetry.getTracer("story");
    var ledger =
        JsonActor.define("Ledger", Book.class)
            .initial(() -> new Book(0))
            .action(
                Action.json("note", Long.class, Book.class),
                (ctx, count) -> {
                  tracer.spanBuilder("write down").startSpan().end();
                  return ctx.reply(ctx.update(book -> new Book(book.noted() + count)));
                })
            .build();
    Host.builder().actor(ledger).start().awaitShutdown();
  }
}
