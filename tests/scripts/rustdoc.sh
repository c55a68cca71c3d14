#!/usr/bin/env bash
# Wraps rustdoc in `RUSTDOC=tests/scripts/rustdoc.sh cargo test --doc`. Runs a crate's doctests, and then builds its
# documentation with the same arguments, so that broken links fail.
#
# `cargo doc` also finds broken links, but it checks every dependency again. This script reuses the test build.
set -euo pipefail

case " $* " in *" --test "*) ;; *) exec rustdoc "$@" ;; esac

# Searching for doctests takes as long as building the documentation, so skip crates that have none.
for argument in "$@"; do
  case $argument in */src/lib.rs | src/lib.rs) sources=$(dirname "$argument") ;; esac
done
if grep -rqE '^ *//[/!].*```' "$sources"; then rustdoc "$@"; fi

arguments=()
while [ $# -gt 0 ]; do
  case $1 in
    --test) ;;
    --test-run-directory | --test-args) shift ;;
    --test-run-directory=* | --test-args=*) ;;
    --crate-name) crate=$2 arguments+=("$1") ;;
    *) arguments+=("$1") ;;
  esac
  shift
done

# Skip the documentation build if the crate's .rlib has not changed since the last successful one. Cargo rewrites that
# file whenever the sources, the dependencies or the toolchain change.
for argument in "${arguments[@]}"; do
  case $argument in "$crate"=*.rlib) library=${argument#*=} ;; esac
done
passed=$library.documented
if [ "$passed" -nt "$library" ] && [ "$passed" -nt "$0" ]; then exit; fi
rustdoc "${arguments[@]}" -D warnings --document-private-items --out-dir "${CARGO_TARGET_DIR:-target}/doc"
touch "$passed"
