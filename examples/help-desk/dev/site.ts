/** Serves the page and a token issuer. The issuer signs a token for any name without a password, so it stays on loopback. */
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";

import { exportJWK, generateKeyPair, SignJWT } from "jose";

export const AUDIENCE = "help-desk";
/** The users in the group `support`, with their full names. */
export const AGENTS = new Map([["ada", "Ada Okafor"], ["max", "Max Lindqvist"]]);

export interface Site {
  url: string;
  /** The node's URL. It is set later, because the node needs the site's URL to start. */
  node: string;
  tokenFor(name: string): Promise<string>;
  close(): void;
}

const groupsOf = (name: string): string[] => (AGENTS.has(name) ? ["support"] : []);

export async function startSite(port: number): Promise<Site> {
  const { privateKey, publicKey } = await generateKeyPair("ES256");
  const header = { alg: "ES256", kid: "development" };
  const server = createServer();
  await once(server.listen(port, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const site: Site = {
    url,
    node: "",
    tokenFor: (name) =>
      new SignJWT({ iss: url, aud: AUDIENCE, sub: name, groups: groupsOf(name) })
        .setProtectedHeader(header)
        .setExpirationTime("15m")
        .sign(privateKey),
    close: () => server.close().closeAllConnections(),
  };

  async function answer({ pathname, searchParams }: URL, response: ServerResponse): Promise<unknown> {
    const send = (type: string, body: string | Buffer): unknown => response.writeHead(200, { "content-type": type }).end(body);
    const json = (body: object): unknown => send("application/json", JSON.stringify(body));
    const name = searchParams.get("name") ?? "";
    switch (pathname) {
      case "/":
        return send("text/html", await readFile(new URL("../../public/index.html", import.meta.url)));
      case "/page.js":
        return send("text/javascript", await readFile(new URL("../page.js", import.meta.url)));
      case "/session":
        return json({ node: site.node, token: await site.tokenFor(name), groups: groupsOf(name) });
      case "/.well-known/openid-configuration":
        return json({ issuer: url, jwks_uri: `${url}/jwks.json` });
      case "/jwks.json":
        return json({ keys: [{ ...(await exportJWK(publicKey)), ...header, use: "sig" }] });
      default:
        return response.writeHead(404).end();
    }
  }

  server.on("request", async (request, response) => {
    // The node accepts calls only from this origin, so redirect other host names such as `localhost`.
    if (request.headers.host !== new URL(url).host) {
      return void response.writeHead(302, { location: url }).end();
    }
    try {
      await answer(new URL(request.url ?? "/", url), response);
    } catch (error) {
      console.error(error);
      response.destroy();
    }
  });
  return site;
}
