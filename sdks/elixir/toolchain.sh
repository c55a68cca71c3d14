# Puts the pinned Elixir on the PATH. The SDK's scripts source this file.
# shellcheck shell=bash
elixir_bin=$("$(dirname "${BASH_SOURCE[0]}")/../../tests/scripts/tools.sh" elixir)
# Schedulers that spin while idle would starve the other processes of a small test machine.
export PATH=$elixir_bin:$PATH LC_ALL=C.UTF-8 ERL_FLAGS='+sbwt none +sbwtdcpu none +sbwtdio none'
