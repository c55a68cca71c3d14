#!/usr/bin/env bash
# `run.sh build` builds the C# relay endpoint, and `run.sh` runs it.
set -euo pipefail
cd "$(dirname "$0")"
# shellcheck source=sdks/dotnet/env.sh
source ../../../sdks/dotnet/env.sh
[ "${1:-}" = build ] || exec dotnet bin/Release/net10.0/Relay.dll
dotnet_release build
