// The host program of the first actor in the trace. A web page calls Shop, which awaits a call to Stock.
import { defineActor, jsonAction, serve } from "@callboard/sdk";
import { context, propagation, trace } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import { W3CTraceContextPropagator } from "@opentelemetry/core";
import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-proto";
import { detectResources, envDetector } from "@opentelemetry/resources";
import { AlwaysOffSampler, BatchSpanProcessor, ParentBasedSampler, TracerProvider } from "@opentelemetry/sdk-trace";

const provider = new TracerProvider({
  resource: detectResources({ detectors: [envDetector] }),
  // This provider does not read OTEL_TRACES_SAMPLER.
  sampler: new ParentBasedSampler({ root: new AlwaysOffSampler() }),
  spanProcessors: [new BatchSpanProcessor({ exporter: new OTLPTraceExporter() })],
});
trace.setGlobalTracerProvider(provider);
context.setGlobalContextManager(new AsyncLocalStorageContextManager());
propagation.setGlobalPropagator(new W3CTraceContextPropagator());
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
