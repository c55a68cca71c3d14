#!/usr/bin/env bash
# `package.sh OUT` builds Callboard.VERSION.nupkg and Callboard.Hosting.VERSION.nupkg into the folder OUT.
set -euo pipefail
out=${1:?usage: package.sh OUT}
# shellcheck source=sdks/dotnet/env.sh
source "$(dirname "$0")/env.sh"
dotnet_release pack "$dotnet_sdk/hosting" --output "$out"
# The first command has built both projects.
dotnet_release pack "$dotnet_sdk/src" --no-build --output "$out"
