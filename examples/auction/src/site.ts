/** Serves the page and the development issuer on loopback. Bids do not pass through here: the browser calls the node. */
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";

import { createIssuer } from "./issuer.js";

const FILES = new Map([
  ["/", { name: "index.html", type: "text/html; charset=utf-8" }],
  ["/app.js", { name: "app.js", type: "text/javascript" }],
]);
/** The SDK's modules are served as they are, so that the example needs no bundler. */
const SDK_FOLDER = new URL("..", import.meta.resolve("@callboard/sdk/browser"));
const SDK_MODULE = /^\/sdk\/((?:[\w-]+\/)?[\w-]+\.js)$/;
const NAME_LENGTH_MAX = 40;

export interface Site {
  url: string;
  /** Sets the node URL that the page uses. The node starts after the site, because it needs the site's address. */
  useNode(url: string): void;
  close(): void;
}

export async function startSite(port: number): Promise<Site> {
  const server = createServer();
  await once(server.listen(port, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const issuer = await createIssuer(url);
  const documents = new Map(Object.entries(issuer.documents));

  async function answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const send = (status: number, body: unknown): void => {
      response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
    };
    // The node accepts calls only from this origin, so redirect other host names such as `localhost`.
    if (request.headers.host !== new URL(url).host) {
      return void response.writeHead(302, { location: url }).end();
    }
    const { pathname, searchParams } = new URL(request.url ?? "/", url);
    const file = FILES.get(pathname);
    if (file) {
      const body = await readFile(new URL(`../../public/${file.name}`, import.meta.url));
      return void response.writeHead(200, { "content-type": file.type }).end(body);
    }
    const module = SDK_MODULE.exec(pathname)?.[1];
    if (module) {
      const body = await readFile(new URL(module, SDK_FOLDER));
      return void response.writeHead(200, { "content-type": "text/javascript" }).end(body);
    }
    if (request.method === "POST" && pathname === "/token") {
      const name = searchParams.get("name") ?? "";
      return name && name.length <= NAME_LENGTH_MAX
        ? send(200, { token: await issuer.tokenFor(name) })
        : send(400, { message: `A name has 1 to ${NAME_LENGTH_MAX} characters.` });
    }
    return documents.has(pathname) ? send(200, documents.get(pathname)) : send(404, { message: "Not found." });
  }

  server.on("request", (request, response) => {
    answer(request, response).catch((error) => {
      console.error(error);
      response.destroy();
    });
  });
  return {
    url,
    useNode: (node) => void documents.set("/config.json", { node }),
    close: () => server.close().closeAllConnections(),
  };
}
