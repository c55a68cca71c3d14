#!/usr/bin/env bash
# Builds the images of the tests without a registry, and imports them into the cluster in FOLDER.
#
#   images.sh FOLDER [callboard] [shop]
set -euo pipefail
umask 022
here=$(cd "$(dirname "$0")" && pwd)
root=${here%/*/*}
folder=$1
tree=$folder/state/tree

# import NAMES COMMAND: adds the shared libraries that the files in the tree need, and imports the tree. LIBRARIES
# names a folder that is searched first.
import() {
  find "$tree" -type f \( -path "$tree/usr/local/bin/*" -o -name '*.so' \) -exec env LD_LIBRARY_PATH="${LIBRARIES:-}" ldd {} + |
    awk '/^\t/' | grep -o '/[^ ]*' | sort -u |
    while read -r library; do
      # The dynamic loader must keep its path. It finds all other libraries in /usr/lib.
      if [[ $library == */ld-* ]]; then install -D "$library" "$tree$library"; else install -D -t "$tree/usr/lib" "$library"; fi
    done
  install -d -m 1777 "$tree/tmp"
  chmod -R a+rX "$tree"
  "$here/cluster.sh" "$folder" image "$1" "$tree" "$2"
}

# The tags stand for three releases.
image_callboard() {
  local built=${CARGO_TARGET_DIR:-$root/target}/debug
  strip -o "$tree/usr/local/bin/callboard" "${CALLBOARD:-$built/callboard}"
  for program in callboard-{connect,operator}; do
    strip -o "$tree/usr/local/bin/$program" "$built/$program"
  done
  cp /bin/{mv,rm,sh,sleep,tar,test} "$tree/usr/local/bin/"
  install -D {,"$tree"}/etc/ssl/certs/ca-certificates.crt
  IMAGE_USER=65532:65532 import local.test/callboard:0.3.0,local.test/callboard:next,local.test/callboard:later '["callboard"]'
}

# This machine's Python, the Python SDK, the programs in app/, and the HTTP host of the manual.
image_shop() {
  local venv library
  venv=$("$root/tests/scripts/tools.sh" venv kubernetes "$root/sdks/python" "$here/requirements.txt")
  library=$("$venv/bin/python" -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')
  cp -L "$venv/bin/python" "$tree/usr/local/bin/python3"
  mkdir -p "$tree/usr/local/lib" "$tree/app"
  tar -C "${library%/*}" --exclude={site-packages,test,idlelib,'config-*','_tkinter*','*.opt-?.pyc'} -c "${library##*/}" |
    tar -C "$tree/usr/local/lib" -x
  cp -a "$venv"/lib/*/site-packages/{google,grpc,xxhash,typing_extensions.py} "$root/sdks/python/src/callboard" "$tree/app/"
  cp "$here"/app/main.py "$tree/app/"
  install -D -t "$tree/app/tests/proxy" "$here/app/spawn_main.py" "$root/sdk-gen/tests/spawn/stock.proto" \
    "$root"/tests/proxy/{spawn,endpoint,processes}.py
  awk '/^```/ && found { exit } found; /^```python/ { found = 1 }' "$root/docs/http-hosts.md" >"$tree/app/counter.py"
  "$venv/bin/python" -m compileall -q "$tree/app"
  LIBRARIES=${library%/*} import local.test/shop:1,local.test/shop:2 '["python3","/app/main.py"]'
}

for name in "${@:2}"; do
  rm -rf "$tree" && mkdir -p "$tree/usr/local/bin"
  "image_$name"
done
rm -rf "$tree"
