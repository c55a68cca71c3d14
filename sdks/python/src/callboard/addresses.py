"""Parses node addresses."""

import ipaddress
import re
from collections.abc import Iterable
from typing import Literal, NamedTuple, cast

from . import environment

DEFAULT_SERVER = "127.0.0.1:7070"

_Scheme = Literal["http", "https", ""]


class Address(NamedTuple):
    """The address of one node."""

    #: The gRPC target, usually host:port.
    at: str
    #: The URL scheme, if any. It is kept separate because gRPC would treat a whole URL as a host
    #: name.
    scheme: _Scheme


def server_addresses(server: str | Iterable[str] | None) -> list[Address]:
    """Parses a list or comma-separated string of addresses, keeping the order and removing
    duplicates.

    The default is CALLBOARD_SERVER, or else 127.0.0.1:7070. Raises ValueError for a URL that has
    more than a host and a port.
    """
    configured = server or environment.variable("CALLBOARD_SERVER") or DEFAULT_SERVER
    texts = [configured] if isinstance(configured, str) else list(configured)
    addresses = [_address(part.strip()) for text in texts for part in text.split(",")]
    return list(dict.fromkeys(one for one in addresses if one.at)) or [Address(DEFAULT_SERVER, "")]


def _address(given: str) -> Address:
    scheme, separator, rest = given.partition("://")
    if not separator or scheme.lower() not in ("http", "https"):
        return Address(given, "")  # a gRPC target, such as dns:///name:7070
    at = rest.rstrip("/")
    if not at or set(at) & set("/?#@"):
        # Omit the URL from the message, because it may contain a password.
        raise ValueError(
            "a server URL must have the form https://host:port, without a path, query or user name"
        )
    return Address(at, cast("_Scheme", scheme.lower()))


def is_tls(addresses: Iterable[Address], default: bool) -> bool:
    """Returns whether to connect with TLS. An address without a scheme uses TLS if `default` is
    true. Raises ValueError if some addresses use TLS and others do not.
    """
    tls_modes = {one.scheme == "https" or (not one.scheme and default) for one in addresses}
    if len(tls_modes) > 1:
        raise ValueError(
            "the server addresses mix TLS and plain text: start all of them with https://, or "
            "all with http://"
        )
    return tls_modes.pop()


def is_loopback(at: str) -> bool:
    """Returns whether the target is a loopback address or a Unix socket."""
    if at.startswith(("unix:", "unix-abstract:")):
        return True
    name = re.sub(r"^(dns|ipv4|ipv6):/*", "", at)
    host = (name.rpartition(":")[0].strip("[]") or name).lower()
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost" or host.endswith(".localhost")
