// A minimal HTTP endpoint. It responds to a request for /ID with the result of `handle(ID, body)`, as JSON.
import http from "node:http";

export function listen(handle) {
  const server = http.createServer((request, response) => {
    let body = "";
    request.on("data", (chunk) => (body += chunk));
    request.on("end", async () => response.end(JSON.stringify(await handle(request.url.slice(1), Number(body)))));
  });
  server.keepAliveTimeout = 0;
  server.listen(process.env.PORT, "127.0.0.1");
}
