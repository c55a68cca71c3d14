"""Discovers the cluster's nodes by watching the cluster status, which any node can stream."""

import asyncio
import itertools
import logging
import os
from collections.abc import AsyncIterator
from dataclasses import dataclass

import grpc
from callboard.protocol.callboard.control.v1.control_pb2 import NodeState, WatchClusterStatusRequest
from callboard.protocol.callboard.control.v1.control_rpc import ClusterService

LOG = logging.getLogger(__name__)
#: The delay in seconds before trying the next node after a watch ends.
PAUSE = 0.5


@dataclass(frozen=True)
class Node:
    """A node that is up."""

    number: int
    address: str


async def joining() -> AsyncIterator[Node]:
    """Yields each node once, first those that are up and then those that join later.

    Never returns. Tries the addresses in CALLBOARD_SERVER in turn.
    """
    seen: set[int] = set()
    servers = os.environ.get("CALLBOARD_SERVER", "127.0.0.1:7070").split(",")
    for server in itertools.cycle(servers):
        try:
            async with grpc.aio.insecure_channel(server) as channel:
                watch = ClusterService.WATCH_CLUSTER_STATUS.server_stream(channel)
                async for answer in watch(WatchClusterStatusRequest()):
                    for node in answer.status.nodes:
                        if node.state == NodeState.NODE_STATE_UP and node.node_id not in seen:
                            seen.add(node.node_id)
                            yield Node(node.node_id, node.address)
        except grpc.aio.AioRpcError as error:
            LOG.info("failed to watch the cluster status at %s: %s", server, error.code().name)
        await asyncio.sleep(PAUSE)
