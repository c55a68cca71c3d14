"""A host beside a server that shuts down gracefully on SIGTERM, as web servers do. Each request is
one line, and the response is the host's health.
"""

import asyncio
import signal

from callboard import Host
from cart import Cart


async def main() -> None:
    host = Host(Cart)

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"accepted\n")
        await reader.readline()
        writer.write(f"{host.health().connected}\n".encode())
        writer.close()

    server = await asyncio.start_server(handle, "127.0.0.1", 0)

    def stop() -> None:
        server.close()
        print("stopped listening", flush=True)

    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop)
    serving = asyncio.create_task(host.serve())
    await asyncio.sleep(0)  # lets the task enter the host
    await host.ready()
    print(server.sockets[0].getsockname()[1], flush=True)
    await serving


asyncio.run(main())
