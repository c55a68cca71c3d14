"""Builds the `callboard-node` wheel, which puts `callboard` and `callboard-connect` on the PATH.

Each binary is installed as a wheel's script, with no wrapper, so it receives signals directly.
"""

import argparse
import base64
import hashlib
import platform
import stat
import zipfile
from pathlib import Path

SUMMARY = "The program callboard: a node for durable actors, and its command line"


def record_line(name: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=")
    return f"{name},sha256={digest.decode()},{len(content)}\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True)
    parser.add_argument("--connect", type=Path, required=True)
    parser.add_argument("--licence", type=Path, required=True)
    parser.add_argument("--version", required=True)
    parser.add_argument("--glibc", required=True, help="oldest supported glibc, such as 2.34")
    parser.add_argument("--level", type=int, required=True, help="compression level")
    parser.add_argument("--out", type=Path, required=True)
    args = parser.parse_args()

    name = f"callboard_node-{args.version}"
    tag = f"py3-none-manylinux_{args.glibc.replace('.', '_')}_{platform.machine()}"
    info = f"{name}.dist-info"
    programs = {
        f"{name}.data/scripts/callboard": args.binary.read_bytes(),
        f"{name}.data/scripts/callboard-connect": args.connect.read_bytes(),
    }
    files = programs | {
        f"{info}/licenses/LICENSE": args.licence.read_bytes(),
        f"{info}/METADATA": (
            f"Metadata-Version: 2.4\nName: callboard-node\nVersion: {args.version}\n"
            f"Summary: {SUMMARY}\nLicense-Expression: Apache-2.0\nLicense-File: LICENSE\n"
        ).encode(),
        f"{info}/WHEEL": (
            f"Wheel-Version: 1.0\nGenerator: callboard\nRoot-Is-Purelib: false\nTag: {tag}\n"
        ).encode(),
    }
    record = "".join(record_line(path, content) for path, content in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    with zipfile.ZipFile(args.out / f"{name}-{tag}.whl", "w") as wheel:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (stat.S_IFREG | (0o755 if path in programs else 0o644)) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED, args.level)


if __name__ == "__main__":
    main()
