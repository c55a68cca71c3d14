#!/usr/bin/env bash
# Regenerates all checked-in TypeScript code from protos: the SDK's protocol layer, the examples and the type tests.
#
#   sdks/typescript/scripts/generate.sh            writes the files
#   sdks/typescript/scripts/generate.sh --check    writes nothing; lists outdated files and fails if there are any
#
# CALLBOARD is the path of the callboard binary. If it is unset, cargo builds and runs the binary.
set -euo pipefail
cd "$(dirname "$0")/../../.."

callboard() {
  if [[ -n "${CALLBOARD:-}" ]]; then
    "$CALLBOARD" "$@"
  else
    cargo run --quiet --bin callboard -- "$@"
  fi
}

callboard gen --lang typescript --layer messages "$@" -I proto -I sdks/typescript/proto -I sdk-gen/proto \
  --out sdks/typescript/src/gen sdk-gen/proto/google/api \
  proto/callboard/{type,options,gateway,host,control}/v1/*.proto sdks/typescript/proto/google/rpc/status.proto
callboard gen --lang typescript "$@" -I examples/incrementor \
  --out examples/incrementor/typescript/gen examples/incrementor/incrementor.proto
callboard gen --lang typescript "$@" -I sdks/typescript/typetests/proto \
  --out sdks/typescript/typetests/gen \
  sdks/typescript/typetests/proto/unpackaged.proto sdks/typescript/typetests/proto/acme/{common,v1}/*.proto
callboard gen --lang typescript "$@" -I sdk-gen/tests/editions -I sdk-gen/tests/matrix -I sdk-gen/tests/queries \
  -I sdk-gen/tests/workflows --out sdks/typescript/tests/gen sdk-gen/tests/editions routes.proto lots.proto expense.proto
