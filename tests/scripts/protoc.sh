#!/usr/bin/env bash
# Runs the protoc that is bundled with grpcio-tools, so that protoc need not be installed. The first call creates a
# virtual environment in target/tools. The arguments are passed to protoc.
set -euo pipefail

VERSION=1.86.1
root=$(cd "$(dirname "$0")/../.." && pwd)
tools=${CARGO_TARGET_DIR:-$root/target}/tools/grpcio-tools-$VERSION

if [ ! -x "$tools/bin/python" ]; then
  # Two test runs may install concurrently, so install into a temporary directory and then rename it. This breaks the
  # shebang lines of the environment's scripts, which are not used.
  mkdir -p "$(dirname "$tools")"
  aside=$(mktemp -d "$(dirname "$tools")/grpcio-tools.XXXXXX")
  python3 -m venv "$aside" >&2
  "$aside/bin/python" -m pip install --quiet --disable-pip-version-check \
    "grpcio-tools==$VERSION" "setuptools" >&2
  mv -T "$aside" "$tools" 2>/dev/null || rm -rf "$aside"
fi
exec "$tools/bin/python" -m grpc_tools.protoc \
  -I"$("$tools/bin/python" -c 'import grpc_tools, os; print(os.path.dirname(grpc_tools.__file__))')/_proto" "$@"
