# Puts the .NET SDK on the PATH, with telemetry and build servers turned off. Scripts source this file.
# shellcheck shell=bash
if [[ $(dotnet --list-sdks 2>/dev/null) != *10.0.* ]]; then
  DOTNET_ROOT=$("$(dirname "${BASH_SOURCE[0]}")/../../tests/scripts/tools.sh" dotnet)
  export DOTNET_ROOT PATH=$DOTNET_ROOT:$PATH
fi
export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 DOTNET_LTTNG=0 DOTNET_EnableDiagnostics=0 DOTNET_GENERATE_ASPNET_CERTIFICATE=false \
  DOTNET_CLI_WORKLOAD_UPDATE_NOTIFY_DISABLE=1 DOTNET_CLI_USE_MSBUILD_SERVER=0 MSBUILDDISABLENODEREUSE=1 UseSharedCompilation=false

dotnet_sdk=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)

# Prints a `dotnet` program that has the ASP.NET Core runtime, which the pinned SDK lacks.
dotnet_web() {
  local version=10.0.0 folder
  if [[ $(dotnet --list-runtimes) == *"Microsoft.AspNetCore.App 10."* ]]; then
    command -v dotnet
    return
  fi
  folder=${CARGO_TARGET_DIR:-$dotnet_sdk/../../target}/tools/aspnetcore-$version
  [ -d "$folder/lib/dotnet/shared/Microsoft.AspNetCore.App" ] ||
    micromamba create -y -q -p "$folder" -c conda-forge "dotnet-aspnetcore=$version" >&2
  echo "$folder/lib/dotnet/dotnet"
}

# dotnet_release build|pack ARGUMENT...: several suites share the SDK's output folder, so their builds take turns.
dotnet_release() {
  local lock=(env)
  ! command -v flock >/dev/null || lock=(flock --close "$dotnet_sdk/src")
  "${lock[@]}" dotnet "$@" --configuration Release --verbosity quiet -maxCpuCount:1 >&2
}
