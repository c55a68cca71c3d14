"""Connection settings of a client or host: node addresses, TLS and the authentication token."""

import re
from collections.abc import Callable, Iterable

import grpc
import grpc.aio

from . import environment, logs
from .addresses import is_loopback, is_tls, server_addresses
from .channel import open_channel
from .pem import FilePath, certificates, check_pair, private_key, system_certificates

LOG = logs.logger("callboard")

#: A token, or a function that returns a token.
Token = str | Callable[[], str]


class ConnectionConfig:
    """Opens channels to nodes and supplies the credentials for each RPC.

    Options that are omitted are read from the environment. Invalid options raise ValueError, whose
    message never contains a token or private key.
    """

    def __init__(
        self,
        server: str | Iterable[str] | None = None,
        *,
        credentials: grpc.ChannelCredentials | None = None,
        ca: FilePath | None = None,
        cert: FilePath | None = None,
        cert_key: FilePath | None = None,
        token: Token | None = None,
    ) -> None:
        servers = server_addresses(server)
        files = _Files(ca, cert, cert_key)
        #: The host:port of each configured node.
        self.addresses = list(dict.fromkeys(one.at for one in servers))
        #: Addresses written with http://, which permits sending a token without TLS.
        self._plaintext = {one.at for one in servers if one.scheme == "http"}
        self._files: _Files | None = None
        self._credentials = credentials
        if credentials is None and is_tls(servers, default=files.given):
            self._files = files
            self._credentials = files.credentials()
        #: True if the token comes from a function, so a retry may get a fresh token.
        self.renews = callable(token)
        self._token = _token(token)
        for address in self.addresses:
            self.check_plaintext(address)

    def check_plaintext(self, address: str) -> None:
        """Raises ValueError if the token would cross the network unencrypted, unless the user has
        allowed this by writing an http:// address.
        """
        if self._token is None or self._credentials is not None or is_loopback(address):
            return
        # If any configured address has http://, also allow the token to be sent to the addresses
        # that nodes advertise.
        if address in self._plaintext or (self._plaintext and address not in self.addresses):
            return
        raise ValueError(
            f"the token would be sent to {address} without TLS: use https://{address}, or set the "
            f"CA (ca, CALLBOARD_CA); on a trusted network, use http://{address}"
        )

    def open(self, address: str, *, failover: bool = False) -> grpc.aio.Channel:
        """Opens a channel to a node; see `open_channel`."""
        if self._files is not None:
            try:
                # Reload the files, because certificates may be renewed while the program runs.
                self._credentials = self._files.credentials()
            except ValueError as error:
                LOG.warning("%s; using the previously loaded certificates", error)
        return open_channel(address, self._credentials, failover=failover)

    def metadata(self) -> tuple[tuple[str, str], ...]:
        """Returns the gRPC metadata for an RPC. Propagates errors of the token function."""
        return () if self._token is None else (("authorization", f"Bearer {self._token()}"),)


class _Files:
    """The PEM files for TLS: the CA, the client certificate and its private key."""

    def __init__(
        self, ca: FilePath | None, cert: FilePath | None, cert_key: FilePath | None
    ) -> None:
        self._ca = _file_option(ca, "ca", "CALLBOARD_CA")
        self._cert = _file_option(cert, "cert", "CALLBOARD_CERT")
        self._key = _file_option(cert_key, "cert_key", "CALLBOARD_CERT_KEY")
        #: True if at least one file is configured.
        self.given = any((self._ca, self._cert, self._key))

    def credentials(self) -> grpc.ChannelCredentials:
        """Reads the files and returns credentials for their current content."""
        roots = certificates(*self._ca) if self._ca else system_certificates()
        if self._cert is None and self._key is None:
            return grpc.ssl_channel_credentials(roots)
        if self._cert is None or self._key is None:
            raise ValueError(
                "a client certificate needs both cert (CALLBOARD_CERT) and its key, cert_key "
                "(CALLBOARD_CERT_KEY); one file may contain both"
            )
        key, cert = private_key(*self._key), certificates(*self._cert)
        check_pair(cert, key)
        return grpc.ssl_channel_credentials(roots, key, cert)


def _file_option(path: FilePath | None, option: str, variable: str) -> tuple[FilePath, str] | None:
    """Returns the file's path and the name of the option or variable that set it."""
    if path:
        return path, option
    value = environment.variable(variable)
    return (value, variable) if value else None


def _token(token: Token | None) -> Callable[[], str] | None:
    """Returns a function that supplies the normalized token, or None without a token."""
    if callable(token):
        ask = token
        return lambda: _cleaned(ask(), "the token function")
    name = "the token option" if token else "CALLBOARD_TOKEN"
    source = token or environment.variable("CALLBOARD_TOKEN")
    if not source:
        return None
    cleaned = _cleaned(source, name)
    return lambda: cleaned


def _cleaned(token: object, name: str) -> str:
    """Strips white space and a "Bearer" prefix from a token. Errors never include the token."""
    if not isinstance(token, str):
        raise TypeError(f"the token from {name} must be a str, not {type(token).__name__}")
    cleaned = re.sub(r"^bearer(\s+|$)", "", token.strip(), flags=re.IGNORECASE)
    if not cleaned:
        raise ValueError(f"the token from {name} is empty")
    if re.search(r"[^ -~]", cleaned):
        raise ValueError(
            f"the token from {name} contains a line break or another character that is not "
            "allowed in a header"
        )
    return cleaned
