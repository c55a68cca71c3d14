"""Tests for TLS and authentication, over real gRPC."""

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import grpc
import pytest

from callboard import CallError, Client, Host, HostError, Message
from callboard.connectionconfig import ConnectionConfig
from callboard.protocol.callboard.gateway.v1.gateway_pb2 import (
    ChannelMessage,
    InvokeRequest,
    InvokeResponse,
    Subscribed,
    SubscribeResponse,
)
from callboard.protocol.callboard.type.v1.type_pb2 import NodeAddress
from cart import Cart
from certificates import Certificates
from fake_node import NOBODY, FakeNode, echo, json_payload
from loop import time_out_in_the_first_pause

SECRET = "cb_s3cret"


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Certificates:
    """The certificates of all tests here."""
    return Certificates(tmp_path_factory.mktemp("certificates"))


async def a_host_and_a_client_connect_with_tls_and_authenticate(
    made: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with FakeNode(made.node(asks_clients=True)) as node:
        node.token = SECRET
        monkeypatch.setenv("CALLBOARD_SERVER", f"https://localhost:{node.port}")
        monkeypatch.setenv("CALLBOARD_CA", made.path("ca.pem"))
        monkeypatch.setenv("CALLBOARD_CERT", made.path("shop.pem"))
        monkeypatch.setenv("CALLBOARD_CERT_KEY", made.path("shop.key"))
        monkeypatch.setenv("CALLBOARD_TOKEN", f" Bearer {SECRET}\r\n")
        async with Client() as client, Client(transport="unary") as unary, Host(Cart) as host:
            assert [await one.call("T", "k", "a", 7) for one in (client, unary)] == [7, 7]
            assert (await client.get_state("Cart", "c")).revision == 3
            session = await node.sessions.get()
            # An advertised address has no scheme, and uses the same TLS setting.
            other = NodeAddress(node_id=2, address=node.address)
            await session.welcome(node_id=1, nodes=[other])
            await host.ready()
            second = await node.accept(node_id=2)
            session.end()
            second.end()
            assert node.callers == [(f"Bearer {SECRET}", "shop")] * 5


async def the_system_trust_store_is_used_to_verify_a_node(
    made: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", raising=False)
    monkeypatch.setenv("SSL_CERT_FILE", made.path("ca.pem"))
    async with FakeNode(made.node()) as node, Client(f"https://{node.address}") as client:
        assert await client.call("T", "k", "a", 7) == 7


async def the_grpc_credentials_override_files_and_still_send_the_token(
    made: Certificates,
) -> None:
    own = grpc.ssl_channel_credentials(made.read("ca.pem"))
    async with FakeNode(made.node()) as node:
        node.token = SECRET
        async with Client(node.address, credentials=own, ca="nowhere", token=SECRET) as client:
            assert await client.call("T", "k", "a", 7) == 7


async def a_tls_misconfiguration_is_explained(
    made: Certificates, monkeypatch: pytest.MonkeyPatch
) -> None:
    time_out_in_the_first_pause(monkeypatch)
    async with FakeNode(made.node()) as node, FakeNode() as plain:
        for server, ca, said in (
            (f"https://{node.address}", "shop.pem", "CERTIFICATE_VERIFY_FAILED"),
            (f"http://{node.address}", None, "https:// address if the node has TLS"),
            (f"https://{plain.address}", "ca.pem", "http:// if it does not"),
        ):
            async with Client(server, ca=ca and made.path(ca)) as client:
                with pytest.raises(CallError, match=said):
                    await client.call("T", "k", "a")


@pytest.mark.parametrize("transport", ["stream", "unary"])
async def a_call_with_a_rejected_token_is_not_retried(transport: Any) -> None:
    async with FakeNode() as node:
        node.token = "another"
        async with Client(node.address, transport=transport, token=lambda: SECRET) as client:
            with pytest.raises(CallError, match="this key is not known") as refused:
                await client.call("T", "k", "a")
        assert (refused.value.code, refused.value.reason) == (16, "UNAUTHENTICATED")
        assert len(node.callers) == 1


async def a_token_renewal_loses_no_call_or_message() -> None:
    async with FakeNode() as node:
        node.token = "monday"
        node.said = [
            SubscribeResponse(subscribed=Subscribed(resume_token="t0")),
            SubscribeResponse(message=ChannelMessage(channel="c", payload=json_payload("1"))),
        ]
        async with Client(node.address, token=lambda: str(node.token)) as client:
            held, taken = asyncio.Event(), asyncio.Event()

            async def slow(request: InvokeRequest) -> InvokeResponse:
                if request.action == "slow":
                    taken.set()
                    await held.wait()
                return await echo(request)

            node.answer = slow
            assert await client.call("T", "k", "a", 1) == 1
            before = asyncio.create_task(client.call("T", "k", "slow", 2))
            await taken.wait()
            node.token = "tuesday"
            after = [client.call("T", "k", "a", number) for number in range(9)]
            assert await asyncio.gather(*after) == list(range(9))
            held.set()
            assert await before == 2
            assert [token for token, _ in node.callers] == ["Bearer monday", "Bearer tuesday"]
            async with client.subscribe("c") as heard:
                assert isinstance(await anext(heard), Message)
                node.token = "wednesday"
                assert isinstance(await anext(heard), Message)


async def a_pending_call_survives_the_expiry_of_a_renewed_token() -> None:
    async with FakeNode() as node:
        ids: list[str] = []

        async def answer(request: InvokeRequest) -> InvokeResponse:
            ids.append(request.request_id)
            if len(ids) == 1:
                node.token = "tuesday"
                node.expired.set()
                await asyncio.Event().wait()
            return await echo(request)

        node.answer = answer
        node.token = "monday"
        async with Client(node.address, token=lambda: str(node.token)) as client:
            assert await client.call("T", "k", "a", 7) == 7
        assert len(ids) == 2
        assert len(set(ids)) == 1


async def a_host_rejected_at_startup_fails_with_the_error_from_the_node() -> None:
    async with FakeNode() as node:
        node.token = "another"
        async with Host(Cart, server=node.address, token=SECRET) as host:
            with pytest.raises(HostError, match="refused the host: UNAUTH") as refused:
                await host.ready()
        assert "this key is not known" in str(refused.value)
        assert SECRET not in str(refused.value)


async def a_host_fails_with_the_cause_if_fetching_its_token_fails() -> None:
    def token() -> str:
        raise PermissionError("the vault is locked")

    async with Host(Cart, server=NOBODY, token=token) as host:
        with pytest.raises(HostError, match="get its token: PermissionError: the vault is locked"):
            await host.ready()


async def a_host_whose_key_is_changed_logs_the_error_and_reconnects(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with FakeNode() as node:
        node.token = SECRET
        async with Host(Cart, server=node.address, token=SECRET) as host:
            session = await node.accept()
            await host.ready()
            node.token = "another"
            session.end()
            for _ in range(3):
                await node.refused.get()
            node.token = SECRET
            session = await node.accept()
            session.end()
    assert caplog.text.count("this key is not known") == 1
    assert SECRET not in caplog.text


async def a_token_is_not_sent_in_plaintext_to_a_discovered_node(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with FakeNode() as node, FakeNode() as other:
        # This address is local, but is not recognized as loopback.
        told = NodeAddress(node_id=2, address=f"0.0.0.0:{other.port}")
        async with Host(Cart, server=node.address, token=SECRET) as host:
            session = await node.accept(node_id=1, nodes=[told])
            await host.ready()
            session.run("Cart", "c", ("items", b""))
            assert (await session.result()).reply.data == b"{}"
            assert f"sent to {told.address} without TLS" in caplog.text
            assert other.callers == []
            session.end()


def a_token_is_sent_in_plaintext_only_to_loopback_or_explicit_http() -> None:
    for server in ("node1:7070", "node1:7070,http://node2:7070", "10.0.0.1:7070,127.0.0.1:7070"):
        with pytest.raises(ValueError, match=r"use https://.* or set the CA .* use http://"):
            Client(server, token=SECRET)
    for server in ("localhost:1", "[::1]:1", "dns:///127.0.0.1:1", "http://node1:7070"):
        ConnectionConfig(server, token=SECRET)
    ConnectionConfig("http://node1:7070", token=SECRET).check_plaintext("10.0.0.2:7070")


def a_mix_of_tls_and_plaintext_addresses_is_rejected(made: Certificates) -> None:
    ca = made.path("ca.pem")
    for server, given in (("https://a:1,http://b:1", ca), ("https://a:1,b:1", None)):
        with pytest.raises(ValueError, match="mix TLS and plain text"):
            Client(server, ca=given)
    with pytest.raises(ValueError, match="mix TLS and plain text"):
        Client("http://a:1,b:1", ca=ca)
    with pytest.raises(ValueError, match="without a path") as refused:
        Client(f"https://me:{SECRET}@a:1")
    assert SECRET not in str(refused.value)


@pytest.fixture
def edited(made: Certificates, tmp_path: Path) -> Path:
    """A directory of PEM files with the quirks that editors and exports introduce."""
    plain = Path(made.path("ca.pem")).read_text()
    both = Path(made.path("shop.key")).read_text() + Path(made.path("shop.pem")).read_text()
    indented = plain.replace("\n", "\r\n  ")
    (tmp_path / "dos.pem").write_bytes(f"\ufeffIssuer: Büro\r\n  {indented}\r\nbye".encode())
    (tmp_path / "wide.pem").write_bytes(plain.encode("utf-16"))
    (tmp_path / "both.pem").write_text(both)
    return tmp_path


async def a_pem_file_with_editor_artifacts_is_accepted(made: Certificates, edited: Path) -> None:
    pair = edited / "both.pem"
    async with FakeNode(made.node(asks_clients=True)) as node:
        for name in ("dos.pem", "wide.pem"):
            async with Client(node.address, ca=edited / name, cert=pair, cert_key=pair) as client:
                assert await client.call("T", "k", "a", 7) == 7


def an_invalid_file_is_reported_with_its_option(
    made: Certificates, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "empty.pem").write_text("\n")
    (tmp_path / "bad.pem").write_text(
        "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    )
    shop, key = made.path("shop.pem"), made.path("shop.key")
    cases: list[tuple[dict[str, Any], str]] = [
        ({"ca": "nowhere.pem"}, "^ca: cannot read nowhere.pem: No such file"),
        ({"ca": tmp_path / "empty.pem"}, "^ca: .*empty.pem is empty"),
        ({"ca": tmp_path / "bad.pem"}, "^ca: .*bad.pem is damaged"),
        ({"ca": key}, "^ca: there is no PEM certificate in .*shop.key"),
        ({"cert": shop}, "needs both"),
        ({"cert": shop, "cert_key": made.path("node.key")}, "do not match"),
        ({"cert": shop, "cert_key": shop}, "^cert_key: there is no private key in .*shop.pem"),
        (
            {"cert": shop, "cert_key": Path(key).read_text()},
            "^cert_key must be the path of a PEM file,",
        ),
    ]
    for options, said in cases:
        with pytest.raises(ValueError, match=said) as refused:
            Client(f"https://{NOBODY}", **options)
        assert "PRIVATE KEY" not in str(refused.value)
    monkeypatch.setenv("CALLBOARD_CA", "nowhere.pem")
    with pytest.raises(ValueError, match="CALLBOARD_CA: cannot read"):
        Client(NOBODY)


@pytest.mark.parametrize("token", [f"{SECRET}\n{SECRET}", f"{SECRET}\0", f"{SECRET}é", "Bearer "])
async def a_token_that_is_an_invalid_header_value_is_rejected_and_not_shown(token: str) -> None:
    async with Client(NOBODY, token=lambda: token) as client:
        asked: list[Callable[[], object]] = [
            lambda: Client(NOBODY, token=token),
            client.subscribe("c").__aenter__,
        ]
        for ask in asked:
            with pytest.raises(
                ValueError, match=r"token from the token (option|function) (is|contains)"
            ) as refused:
                await ask()  # type: ignore[misc]
            assert SECRET not in repr(refused.value)
