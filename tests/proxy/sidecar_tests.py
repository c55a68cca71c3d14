"""The proxy as a container beside its application."""

import json
import re
import signal
import threading
from collections.abc import Callable
from concurrent.futures import Executor
from typing import Any

from endpoint import Endpoint
from processes import TIMEOUT, Node, Proxy, eventually, request
from spawn import SYSTEM, TASK, Application

HEALTH = ("--health-listen", "127.0.0.1:0")


def health_url(proxy: Proxy) -> str:
    [address] = eventually(lambda: re.findall(r"checks are served on ([\d.:]+)", proxy.log()))
    return f"http://{address}"


def check(proxy: Proxy, name: str) -> tuple[int, str]:
    status, body = request(f"{health_url(proxy)}/health/{name}")
    [text] = json.loads(body).values()
    return status, text


def test_the_stop_hook_waits_for_the_last_turn(
    node: Node, endpoint: Endpoint, start_proxy: Callable[..., Proxy], threads: Executor
) -> None:
    started, finish = threading.Event(), threading.Event()

    def last(_: Any) -> dict[str, bool]:
        started.set()
        return {"reply": finish.wait(TIMEOUT)}

    endpoint.actions["last"] = last
    endpoint.stop()
    proxy = start_proxy(*HEALTH)
    assert (check(proxy, "liveness"), check(proxy, "readiness")) == ((200, "up"), (503, "down"))
    endpoint.start()
    eventually(lambda: check(proxy, "readiness") == (200, "up"))

    call = threads.submit(node.call, "T/k/last")
    assert started.wait(TIMEOUT)
    hook = threads.submit(check, proxy, "stopped")
    proxy.process.terminate()
    eventually(lambda: check(proxy, "readiness") == (503, "down"))
    assert check(proxy, "liveness") == (200, "up") and not hook.done()
    finish.set()
    assert (call.result(), hook.result()) == (True, (200, "stopped"))
    assert proxy.process.wait(TIMEOUT) == 0


def test_a_registration_waits_for_the_nodes_and_the_health_port_changes_nothing(
    node: Node, app: Application, threads: Executor
) -> None:
    node.process.send_signal(signal.SIGSTOP)
    with Proxy(node, *app.flags, *HEALTH, env=app.env) as app.proxy:
        hook = threads.submit(check, app.proxy, "stopped")
        app.register()
        assert check(app.proxy, "readiness") == (503, "down")
        node.process.send_signal(signal.SIGCONT)
        eventually(lambda: check(app.proxy, "readiness") == (200, "up"))

        api = f"{health_url(app.proxy)}/api/v1/system"
        assert (request(api, b"")[0], request(f"{api}/{SYSTEM}/actors/Till")[0]) == (405, 404)
        assert hook.result() == (200, "up")
        assert app.invoke("Till", "add", 2) == 2


def test_a_task_pool_runs_task_actors_by_name_and_as_parents(node: Node, app: Application) -> None:
    pool = {"CALLBOARD_HOST_TYPES": "Render", "CALLBOARD_HOST_CONCURRENCY": "1"}
    with Proxy(node, *app.flags, env=app.env | pool) as app.proxy:
        app.register(app.actor("Render", TASK))
        assert app.invoke("Render", "add", 2) == app.invoke("Render", "getState") == 2
        # This turn holds the only credit while the directory records its name.
        assert node.call("Render/job/add", 3, system=SYSTEM) == 3
        assert app.invoke("job", "add", 1) == 4
        ids = [(turn.get(1, 1), turn.get(1, 3)) for turn in app.turns[:2]]
        assert ids == [(b"Render", b""), (b"job", b"Render")]
        assert "3600000" in node.run(
            "--system", SYSTEM, "-o", "json", "types", "describe", "Render"
        )
