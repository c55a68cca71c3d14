#!/bin/sh
# Regenerates the Java sources. With --check, compares them with the committed files and writes nothing.
#
#   sdks/java/gen.sh [--check]
#
# CALLBOARD is the path of the callboard binary. Default: target/debug/callboard.
set -eu

cd "$(dirname "$0")/../.."
callboard=${CALLBOARD:-${CARGO_TARGET_DIR:-target}/debug/callboard}

"$callboard" gen --lang java --layer messages "$@" -I proto --out sdks/java/sdk/gen \
  proto/callboard/gateway/v1/gateway.proto proto/callboard/host/v1/host.proto \
  proto/callboard/control/v1/control.proto proto/callboard/control/v1/dead_letters.proto \
  proto/callboard/control/v1/schedules.proto proto/callboard/control/v1/access.proto \
  proto/callboard/control/v1/quotas.proto proto/callboard/control/v1/insight.proto \
  proto/callboard/control/v1/queries.proto proto/callboard/options/v1/permission.proto
"$callboard" gen --lang java --layer actor "$@" -I examples/incrementor --out examples/incrementor/java/gen \
  examples/incrementor/incrementor.proto
"$callboard" gen --lang java --layer actor "$@" -I examples/bank --out examples/bank/gen examples/bank/bank.proto
# shellcheck disable=SC2046 # Paths of protos have no blanks.
"$callboard" gen --lang java "$@" -I sdks/java/sdk/src/test/proto -I sdk-gen/tests/queries --out sdks/java/sdk/src/test/gen lots.proto \
  -I sdk-gen/tests/workflows expense.proto \
  $(cd sdks/java/sdk/src/test/proto && find . -name '*.proto' | cut -c3- | LC_ALL=C sort)
