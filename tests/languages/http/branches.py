"""Runs the branches of an execution on threads, one at a time and in a repeatable order."""

import queue
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

REFUSALS_MAX = 100
thread_state = threading.local()


class Suspended(BaseException):
    """The execution has ended."""


class Cancelled(BaseException):
    """The function has cancelled this branch."""


def spawn(function: Callable[..., Any], *arguments: Any) -> Future:
    """Runs a function in a thread that does not delay the program's exit."""
    future: Future = Future()
    threading.Thread(target=settle, args=(future, function, *arguments), daemon=True).start()
    return future


def settle(future: Future, function: Callable[..., Any], *arguments: Any) -> None:
    try:
        future.set_result(function(*arguments))
    except BaseException as error:
        future.set_exception(error)


class Branch(Future):
    def __init__(self) -> None:
        super().__init__()
        self.resumed = threading.Semaphore(0)
        self.children: list[Branch] = []
        self.refusal: type[BaseException] | None = None
        self.refusals = 0
        # Ends the branch's current wait.
        self.interrupt: Callable[[], None] = lambda: None

    def stop(self) -> None:
        """Cancels a running branch, and those that it has started."""
        self.refusal = Cancelled
        self.interrupt()
        for child in self.children:
            child.stop()


class Scheduler:
    def __init__(self) -> None:
        self.ended: Future = Future()
        self.branches: list[Branch] = []
        self.ready: deque[Branch] = deque()
        self.paused = threading.Semaphore(0)
        self.inbox: queue.SimpleQueue = queue.SimpleQueue()

    def run(self, function: Callable[[], Any]) -> Any:
        main = self.start(function)
        early: dict[int | None, Callable[[], None]] = {}
        sequence = 0
        while not main.done():
            if self.ready:
                self.ready.popleft().resumed.release()
                self.paused.acquire()
            elif None in early:
                early.pop(None)()
            elif sequence in early:
                early.pop(sequence)()
                sequence += 1
            elif delivery := self.inbox.get():
                early |= delivery
            else:
                self.end()
                raise Suspended
        self.end()
        return main.result()

    def end(self) -> None:
        self.ended.set_result(None)
        for branch in list(self.branches):
            branch.refusal = Suspended
            branch.resumed.release()

    def deliver(self, sequence: int | None, receive: Callable[[], None]) -> None:
        self.inbox.put({sequence: receive})

    def suspend(self) -> None:
        self.inbox.put(None)

    def start(
        self, function: Callable[..., Any], *arguments: Any, detached: bool = False
    ) -> Branch:
        """Creates a branch. Unless it is detached, it is cancelled with the calling branch."""
        branch = Branch()
        if hasattr(thread_state, "branch") and not detached:
            self.check().children.append(branch)

        def run() -> None:
            thread_state.branch = branch
            branch.resumed.acquire()
            settle(branch, lambda: self.check() and function(*arguments))
            self.paused.release()

        self.branches.append(branch)
        self.ready.append(branch)
        spawn(run)
        return branch

    def check(self) -> Branch:
        """Returns the calling branch, if it may continue."""
        if not hasattr(thread_state, "branch"):
            raise RuntimeError("an operation cannot run inside a step")
        branch = thread_state.branch
        if not branch.refusal:
            return branch
        branch.refusals += 1
        if branch.refusals > REFUSALS_MAX:
            # A loop that catches everything would spin, and a thread cannot be killed.
            self.paused.release()
            threading.Event().wait()
        raise branch.refusal

    def first(self, futures: list[Any], abandon: Callable[[], None] = lambda: None) -> Any:
        """Lets other branches run, and returns the first of the futures that ends."""
        branch = self.check()
        ended: list[Future | None] = [future for future in futures if future.done()]

        def wake(future: Future | None) -> None:
            if not ended:
                ended.append(future)
                self.ready.append(branch)
                if future is None:
                    abandon()

        if not ended:
            for future in futures:
                future.add_done_callback(wake)
            branch.interrupt = lambda: wake(None)
            self.paused.release()
            branch.resumed.acquire()
            self.check()
        return ended[0]
