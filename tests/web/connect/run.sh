#!/usr/bin/env bash
# Runs connectrpc/conformance against a node, with the suite's service as a pool of actors. Arguments go to the suite.
set -euo pipefail

MODULE=connectrpc.com/conformance
VERSION=v1.0.7
cd "$(dirname "$0")/.."
work=$PWD/build/connect
mkdir -p "$work"
GOBIN=$work GOFLAGS=-mod=mod go install -gcflags='all=-N -l' "$MODULE/cmd/connectconformance@$VERSION"
cp -r --no-preserve=mode "$(go env GOMODCACHE)/$MODULE@$VERSION/proto" "$work"
protos=$work/proto/connectrpc/conformance/v1
sed -i -E -e '/rpc (ClientStream|BidiStream|Unimplemented)\(/d' \
  -e 's|^package .*|& import "callboard/options/v1/options.proto";|' \
  -e 's|^service .*|& option (callboard.options.v1.actor) = {kind: KIND_POOLED, pool_max: 256};|' "$protos/service.proto"
callboard gen -q --lang typescript -I "$work/proto" --out "$work/gen" "$protos"/{service,config,server_compat}.proto
node_modules/.bin/esbuild --bundle --format=esm --log-level=warning --packages=external --outdir="$work" connect/host.mjs
"$work/connectconformance" --mode server --conf connect/config.yaml --max-servers 1 "$@" -- \
  callboard -q dev --ephemeral --port 0 --admin-port 0 -- node "$work/host.js"
