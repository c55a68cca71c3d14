#!/usr/bin/env bash
# Generates the console's clients from the protocol, into src/gen.
set -euo pipefail
cd "$(dirname "$0")"
protos=(callboard/{type/v1/type,gateway/v1/gateway}.proto callboard/control/v1/{access,control,dead_letters,insight,node,queries,schedules}.proto)
set=src/gen/protocol.binpb
rm -rf src/gen
mkdir src/gen
../../tests/scripts/protoc.sh -I ../../proto --include_imports --descriptor_set_out=$set "${protos[@]}"
node tools/prune.js $set
PATH=$PWD/node_modules/.bin:$PATH ../../tests/scripts/protoc.sh --descriptor_set_in=$set --es_out=src/gen --es_opt=target=ts "${protos[@]}"
