#!/bin/sh
# Regenerates the checked-in generated code of this SDK and its examples. With --check, it writes nothing and fails if a
# file is out of date. CALLBOARD selects the callboard binary.
set -eu
cd "$(dirname "$0")/../.."
callboard=${CALLBOARD:-target/debug/callboard}
protocol=proto/callboard
"$callboard" gen --lang python --layer messages "$@" -I proto --out sdks/python/src/callboard/protocol \
    -I sdk-gen/proto sdk-gen/proto/google/api \
    $protocol/type/v1/type.proto $protocol/gateway/v1/gateway.proto \
    $protocol/host/v1/host.proto $protocol/host/v1/workflow.proto $protocol/control/v1/control.proto \
    $protocol/control/v1/schedules.proto $protocol/control/v1/dead_letters.proto \
    $protocol/control/v1/access.proto $protocol/control/v1/quotas.proto \
    $protocol/control/v1/insight.proto \
    $protocol/options/v1/options.proto $protocol/options/v1/permission.proto
"$callboard" gen --lang python --layer messages "$@" -I sdk-gen/tests/matrix --out sdks/python/tests/generated actors.proto
"$callboard" gen --lang python "$@" -I sdk-gen/tests/queries --out sdks/python/tests/generated_queries lots.proto
"$callboard" gen --lang python "$@" -I sdk-gen/tests/workflows --out sdks/python/tests/generated_workflows expense.proto
"$callboard" gen --lang python "$@" -I examples/incrementor --out examples/incrementor/python/gen \
    examples/incrementor/incrementor.proto
