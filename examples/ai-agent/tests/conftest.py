"""Starts the example's processes and Chromium."""

import os
import shutil
import threading
from collections.abc import Callable, Iterator

import pytest
from playwright.sync_api import Browser, Error, Page, expect, sync_playwright

from main import Stack, running_stack
from openai_server import TIMEOUT, OpenAiServer

expect.set_options(timeout=TIMEOUT * 1000)


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    program = os.environ.get("CHROMIUM") or shutil.which("chromium")
    assert program, "put chromium on the PATH, or its path in CHROMIUM"
    arguments = ["--disable-quic", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=program, args=arguments)


@pytest.fixture
def stack(monkeypatch: pytest.MonkeyPatch) -> Iterator[Stack]:
    monkeypatch.delenv("MODEL", raising=False)
    with running_stack(0) as running:
        yield running


@pytest.fixture
def endpoint() -> Iterator[OpenAiServer]:
    with OpenAiServer() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def sign_in(browser: Browser) -> Iterator[Callable[..., Page]]:
    """Returns a function that opens the page as a user. Errors in a page fail the test."""
    pages: list[Page] = []
    errors: list[Error] = []

    def open_page(url: str, name: str, *, is_approver: bool = False) -> Page:
        page = browser.new_page()
        pages.append(page)
        page.set_default_timeout(TIMEOUT * 1000)
        page.on("pageerror", lambda error: errors.append(error))
        page.goto(url)
        page.get_by_label("Name").fill(name)
        page.get_by_label("Approver").set_checked(is_approver)
        page.get_by_role("button", name="Sign in").click()
        return page

    yield open_page
    for page in pages:
        page.close()
    assert errors == []
