#!/bin/sh
# Regenerates the checked-in generated code of this SDK and its example. With --check, it writes nothing and fails if a
# file is out of date. Needs Go. CALLBOARD selects the callboard binary.
set -eu
cd "$(dirname "$0")/../.."
callboard=${CALLBOARD:-${CARGO_TARGET_DIR:-target}/debug/callboard}
protocol=proto/callboard
"$callboard" gen --lang go --layer messages --plugin-opt grpc=true "$@" -I proto --out sdks/go/pb \
    $protocol/type $protocol/options $protocol/gateway $protocol/host $protocol/control
"$callboard" gen --lang go "$@" -I examples/incrementor --out examples/incrementor/go/gen \
    examples/incrementor/incrementor.proto
