#!/usr/bin/env bash
# `package.sh OUT` builds Callboard.VERSION.nupkg into the folder OUT.
set -euo pipefail
out=${1:?usage: package.sh OUT}
# shellcheck source=sdks/dotnet/env.sh
source "$(dirname "$0")/env.sh"
dotnet_release pack "$dotnet_sdk/src" --output "$out"
