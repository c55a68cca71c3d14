"""Test kits. `TestNode` runs actors on a real node, and `TestKit` runs them without a node.

In `TestKit`, turns run through the same code as on a host, and every state, argument and reply is
encoded and decoded. Time advances only when the test advances it.
"""

from .clock import START, VirtualClock
from .kit import TestKit
from .model import Broadcast, Effect, Fault, NextCall, PendingTimer
from .node import TestNode
from .replay import Difference, Played

__all__ = [
    "START",
    "Broadcast",
    "Difference",
    "Effect",
    "Fault",
    "NextCall",
    "PendingTimer",
    "Played",
    "TestKit",
    "TestNode",
    "VirtualClock",
]
