"""Certificates for tests, made with the openssl command."""

import subprocess
from pathlib import Path

import grpc


class Certificates:
    """Certificates for a CA, a local node and a client, stored as NAME.pem and NAME.key."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._request("ca", "-x509", "-days", "2")
        for name, names in (("node", "IP:127.0.0.1,DNS:localhost"), ("shop", "DNS:shop")):
            self._request(name)
            (folder / "names").write_text(f"subjectAltName={names}\n")
            self._openssl(
                *("x509", "-req", "-in", f"{name}.pem", "-out", f"{name}.pem", "-days", "2"),
                *("-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial", "-extfile", "names"),
            )

    def path(self, name: str) -> str:
        """Returns the path of a file."""
        return str(self._folder / name)

    def read(self, name: str) -> bytes:
        """Returns the content of a file."""
        return (self._folder / name).read_bytes()

    def node(self, *, asks_clients: bool = False) -> grpc.ServerCredentials:
        """Returns the node's server credentials."""
        read = [self.read(name) for name in ("node.key", "node.pem", "ca.pem")]
        return grpc.ssl_server_credentials(
            [(read[0], read[1])], read[2] if asks_clients else None, asks_clients
        )

    def _request(self, name: str, *more: str) -> None:
        self._openssl(
            *("req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"),
            *("-keyout", f"{name}.key", "-out", f"{name}.pem", "-subj", f"/CN={name}", *more),
        )

    def _openssl(self, *arguments: str) -> None:
        subprocess.run(
            ["openssl", *arguments], cwd=self._folder, check=True, capture_output=True, timeout=60
        )
