#!/usr/bin/env bash
# Stands in for rustdoc in `RUSTDOC=tests/scripts/rustdoc.sh cargo test --doc`: runs a crate's examples, and then writes its
# documentation with the same arguments, so that broken links fail.
#
# `cargo doc` does the latter too, but checks every dependency anew for it. This takes what the tests were built with.
set -euo pipefail

case " $* " in *" --test "*) ;; *) exec rustdoc "$@" ;; esac

# Looking for examples takes as long as writing the documentation; most crates have none.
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

# Cargo rewrites the crate's library whenever its sources, its dependencies or the toolchain change.
for argument in "${arguments[@]}"; do
  case $argument in "$crate"=*.rlib) library=${argument#*=} ;; esac
done
passed=$library.documented
if [ "$passed" -nt "$library" ] && [ "$passed" -nt "$0" ]; then exit; fi
rustdoc "${arguments[@]}" -D warnings --document-private-items --out-dir "${CARGO_TARGET_DIR:-target}/doc"
touch "$passed"
