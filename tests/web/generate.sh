#!/usr/bin/env bash
# Generates the actors with `callboard gen`, and the browser clients with protobuf-es, from the same protos.
set -euo pipefail
cd "$(dirname "$0")"
rm -rf build
mkdir -p build/es
callboard gen -q --lang typescript -I proto --out build/gen proto/library.proto proto/shop.proto
callboard gen -q --lang typescript -I proto --out build/kiosk proto/kiosk.proto
callboard gen -q --lang typescript -I proto --out build/notes proto/notes.proto
lots=../../sdk-gen/tests/queries
callboard gen -q --lang typescript -I "$lots" --out build/lots "$lots/lots.proto"
../scripts/protoc.sh -I proto -I "$lots" -I ../../proto -I ../../sdk-gen/proto --es_out=build/es --es_opt=target=js \
  library.proto lots.proto google/api/{annotations,http,httpbody}.proto \
  callboard/{type/v1/type,options/v1/options,options/v1/permission,gateway/v1/gateway}.proto
bundle=(esbuild --bundle --format=esm --log-level=warning)
"${bundle[@]}" --packages=external --outdir=build actors=actors.mjs incrementor=../../examples/incrementor/typescript/src/incrementor.ts
"${bundle[@]}" --outdir=build page.mjs
"${bundle[@]}" --packages=external --outdir=build lots.mjs cards.mjs
# The SDK is linked by path, so it needs an alias to find this folder's React.
"${bundle[@]}" --alias:react=react --outdir=build react-page.jsx list-page.jsx stream-page.jsx
