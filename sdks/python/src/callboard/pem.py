"""Loads certificates and keys from PEM files, tolerating indentation, surrounding text
and UTF-16.
"""

import codecs
import os
import re
import ssl
import sys
from pathlib import Path

FilePath = str | os.PathLike[str]

_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----.*?-----END \1-----", re.DOTALL)
_MFD_CLOEXEC = 1

#: The usual locations of the system's CA bundle.
_SYSTEM = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)


def certificates(path: FilePath, name: str) -> bytes:
    """Returns all certificates in a file. Errors are ValueErrors that mention `name`
    and the path.
    """
    blocks = _blocks(path, name, "CERTIFICATE")
    if not blocks:
        raise ValueError(f"{name}: there is no PEM certificate in {path}")
    text = "\n".join(blocks)
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=text)
    except ssl.SSLError as error:
        raise ValueError(f"{name}: a certificate in {path} is damaged: {error.reason}") from None
    return text.encode()


def private_key(path: FilePath, name: str) -> bytes:
    """Returns the private key in a file. Errors are ValueErrors that mention `name` and
    the path.
    """
    blocks = _blocks(path, name, "PRIVATE KEY")
    if not blocks:
        raise ValueError(f"{name}: there is no private key in {path}")
    if "ENCRYPTED" in blocks[0]:
        raise ValueError(
            f"{name}: the key in {path} has a password, which gRPC does not support; "
            "remove it with: openssl pkey -in FILE -out FILE"
        )
    return blocks[0].encode()


def check_pair(cert: bytes, key: bytes) -> None:
    """Raises ValueError if the key does not match the certificate. gRPC would only report a failed
    connection.
    """
    if (number := _open_memory_file()) is None:
        return  # ssl loads keys only from files, and a key must not be written to disk
    try:
        os.write(number, cert + key)
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_cert_chain(f"/proc/self/fd/{number}")
    except ssl.SSLError as error:
        text = f"the client certificate and its key do not match: {error.reason}"
        raise ValueError(text) from None
    except OSError:
        return  # no /proc
    finally:
        os.close(number)


def system_certificates() -> bytes | None:
    """Returns the system's CA bundle, which includes any private CAs that were installed. Returns
    None to use gRPC's own roots.
    """
    if os.environ.get("GRPC_DEFAULT_SSL_ROOTS_FILE_PATH"):
        return None
    default_file = ssl.get_default_verify_paths().cafile  # honors SSL_CERT_FILE
    for path in (default_file, *_SYSTEM):
        if path and os.path.isfile(path):
            return Path(path).read_bytes()
    return None


def _open_memory_file() -> int | None:
    """Returns the descriptor of a new file in memory, or None if the system has no such files."""
    if hasattr(os, "memfd_create"):
        return os.memfd_create("pair")
    if sys.platform != "linux":
        return None
    # Portable builds of Python, such as conda's, lack the function although the C library has it.
    try:
        import ctypes
    except ImportError:
        return None
    create = getattr(ctypes.CDLL(None), "memfd_create", None)
    number: int = -1 if create is None else create(b"pair", _MFD_CLOEXEC)
    return number if number >= 0 else None


def _blocks(path: FilePath, name: str, kind: str) -> list[str]:
    """Returns the PEM blocks of one kind, without surrounding text or indentation."""
    if "-----BEGIN" in os.fspath(path):
        raise ValueError(f"{name} must be the path of a PEM file, not its content")
    try:
        data = Path(path).read_bytes()
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else error
        raise ValueError(f"{name}: cannot read {path}: {reason}") from None
    if not data.strip():
        raise ValueError(f"{name}: {path} is empty")
    wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    text = data.decode("utf-16" if wide else "utf-8", "replace")
    return [
        "\n".join(line.strip() for line in block.group().splitlines()) + "\n"
        for block in _BLOCK.finditer(text)
        if block.group(1).endswith(kind)
    ]
