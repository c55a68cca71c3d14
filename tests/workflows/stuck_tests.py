"""A cancellation that reaches only a background branch."""

from processes import eventually
from script_cluster import ScriptCluster

HOST = """
import asyncio
from callboard import serve, workflow

@workflow(name="Inbox")
async def inbox(wf, names: list[str]):
    async def listen():
        queue.put_nowait(await wf.signal("item"))

    for name in names:
        await wf.step(name, lambda: 1, undo=lambda _: None)
    queue = asyncio.Queue()
    listener = asyncio.create_task(listen())
    await queue.get()
    await listener

asyncio.run(serve(inbox))
"""


def test_a_cancelled_run_compensates_although_its_function_waits_on_a_queue(tmp_path):
    (tmp_path / "host.py").write_text(HOST)
    runs = {"Inbox/plain": [], "Inbox/saga": ["a", "b"]}
    with ScriptCluster(tmp_path) as cluster:
        client = cluster.start()
        cluster.run_host(tmp_path / "host.py")
        for run, names in runs.items():
            client.send(f"/{run}/start", names)
            eventually(lambda run=run: "item" in str(client.call(f"{run}/status")["waiting"]))
            client.call(f"{run}/cancel")
        for run, names in runs.items():
            eventually(lambda run=run: client.call(f"{run}/status")["status"] == "cancelled")
            warnings = client.call(f"{run}/status")["warnings"]
            assert "CANCELLATION_MISSED" in [it["reason"] for it in warnings]
            entries = [it.get("name", "") for _, it in client.log(run)]
            assert [it[-1] for it in entries if "undo" in it] == names[::-1]
