// The host program of the first actor in the trace. A web page calls Shop, which awaits a call to Stock.
import { defineActor, jsonAction, serve } from "@callboard/sdk";
import { trace } from "@opentelemetry/api";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-proto";
import { detectResources, envDetector } from "@opentelemetry/resources";
import { BatchSpanProcessor, NodeTracerProvider } from "@opentelemetry/sdk-trace-node";

new NodeTracerProvider({
  resource: detectResources({ detectors: [envDetector] }),
  spanProcessors: [new BatchSpanProcessor(new OTLPTraceExporter())],
}).register();
const tracer = trace.getTracer("story");

const stock = { type: "Stock", actions: { take: jsonAction<number, number>("take") } };

const Shop = defineActor({
  type: "Shop",
  initial: () => ({ orders: 0 }),
  actions: {
    buy: (ctx, count: number): Promise<number> =>
      tracer.startActiveSpan("checkout", async (span) => {
        try {
          ctx.state.orders += 1;
          return await ctx.ref(stock, ctx.self.key).take(count);
        } finally {
          span.end();
        }
      }),
  },
  perAction: { buy: { turnTimeout: "3m" } },
});

await serve({ actors: [Shop] });
