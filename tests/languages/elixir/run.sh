#!/usr/bin/env bash
# `run.sh build` builds the Elixir relay endpoint, and `run.sh` runs it.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=sdks/elixir/toolchain.sh
source "$here/../../../sdks/elixir/toolchain.sh"
cd "$here"
export MIX_ENV=prod
[ "${1:-}" != build ] || exec mix compile --warnings-as-errors
exec mix run --no-compile --no-deps-check --no-halt
