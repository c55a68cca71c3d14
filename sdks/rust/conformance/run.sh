#!/bin/sh
# Builds and runs the program of the conformance suite. CALLBOARD_PROFILE=release selects an optimized build.
set -eu
cd "$(dirname "$0")/../../.."
profile=${CALLBOARD_PROFILE:-debug}
if [ -z "${CALLBOARD_CONFORMANCE_BUILT:-}" ]; then
    cargo build --quiet --locked --profile "$(echo "$profile" | sed 's/^debug$/dev/')" --bin callboard-sdk-conformance >&2
fi
exec "${CARGO_TARGET_DIR:-target}/$profile/callboard-sdk-conformance"
