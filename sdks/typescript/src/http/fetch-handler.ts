/** Adapts an endpoint to the Fetch API. */
import type { EndpointOptions } from "./endpoint.js";
import { Endpoint } from "./endpoint.js";

/**
 * Returns a `fetch` handler that runs the turns that `callboard proxy` sends.
 *
 * @throws TypeError if there is no valid secret, or a type uses protobuf or has a streaming action.
 */
export function fetchHandler(options: EndpointOptions): (request: Request) => Promise<Response> {
  const endpoint = new Endpoint("fetchHandler", options);
  return async (request) => {
    const body = await readBody(request, endpoint.maxBodyBytes);
    const header = (name: string): string | undefined => request.headers.get(name) ?? undefined;
    return new Promise((resolve) => {
      const cancel = endpoint.handle(request.method, header, body, (status, text, more) =>
        resolve(new Response(text, { status, headers: { "content-type": "application/json", "cache-control": "no-store", ...more } })),
      );
      if (request.signal.aborted) {
        cancel?.();
      } else if (cancel !== undefined) {
        request.signal.addEventListener("abort", cancel, { once: true });
      }
    });
  };
}

/** Returns the body, or undefined as soon as it exceeds the limit. */
async function readBody({ body }: Request, maxBytes: number): Promise<Buffer | undefined> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of (body ?? []) as AsyncIterable<Uint8Array>) {
    bytes += chunk.length;
    if (bytes > maxBytes) {
      return undefined;
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks, bytes);
}
