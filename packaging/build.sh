#!/usr/bin/env bash
# Builds the release packages for this machine's platform. docs/install.md lists the files.
#
#   packaging/build.sh [--binary FILE] [--out FOLDER] [--fast] [npm] [pypi] [maven] [go] [rust] [elixir] [dotnet] [deb] [image]
#
# --binary names a built `callboard`, and `callboard-connect` must be in the same folder. The image also needs
# `callboard-operator` there.
# Without --binary, compiles the `dist` profile. --fast uses light compression. If no package is named, builds all of
# them, but skips those whose tool is missing: dpkg, dotnet or a running Docker engine. The build runs in a copy of the
# repository, so the SDK directories are not modified.
set -euo pipefail
umask 022

root=$(cd "$(dirname "$0")/.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}
version=$(sed -nE 's/^version = "(.*)"/\1/p' "$root/Cargo.toml")

fail() {
  echo "packages: $*" >&2
  exit 1
}

# Prints a template from packaging/, replacing each @NAME@ according to the NAME=VALUE arguments.
fill() {
  local text pair
  text=$(<"$root/packaging/$1")
  for pair in "${@:2}"; do text=${text//"@${pair%%=*}@"/"${pair#*=}"}; done
  printf '%s\n' "$text"
}

# === binary ===

find_binary() {
  [ "$(uname -s)" = Linux ] || fail "the program is packaged for Linux only; elsewhere use cargo install"
  if [ -z "$binary" ]; then
    # Build them separately, so that the brokers' clients do not turn on features of the node's dependencies.
    (cd "$root" && cargo build --profile dist --locked -p callboard-cli)
    (cd "$root" && cargo build --profile dist --locked -p callboard-connect)
    [[ ! ${parts[*]} =~ image ]] || (cd "$root" && cargo build --profile dist --locked -p callboard-operator)
    binary=$(cd "$root" && realpath "$target/dist/callboard")
  fi
  [ "$("$binary" --version)" = "callboard $version" ] || fail "$binary is not callboard $version"
  connect=$(dirname "$binary")/callboard-connect
  [ -x "$connect" ] || fail "$connect is missing; build it with cargo build -p callboard-connect"
  [ "$("$connect" --version)" = "callboard-connect $version" ] || fail "$connect is not callboard-connect $version"
  # Record the glibc version that the binaries need, so that installers can reject older systems.
  glibc=$(objdump -p "$binary" "$connect" | grep -oE 'GLIBC_2\.[0-9]+' | cut -d_ -f2 | sort -V | tail -n 1) ||
    fail "could not determine with objdump which glibc version $binary needs"
}

# Writes the third-party notices, which ship in every package that contains the binaries.
write_notices() {
  notices=$work/THIRD-PARTY-NOTICES
  python3 "$root/packaging/notices.py" >"$notices"
}

# === packages ===

part_npm() {
  (
    cd "$source/sdks/typescript"
    npm run --silent prepack
    (
      cd ai-sdk
      npm ci --silent --ignore-scripts --include=dev
      npm run --silent build
      npm pkg delete private scripts devDependencies
      npm pack --silent --pack-destination "$made" >/dev/null
    )
    # The package is prebuilt. Remove its scripts so that users are not asked to allow them.
    npm pkg delete private scripts devDependencies imports
    npm pack --silent --pack-destination "$made" >/dev/null
  )
  local folder=$work/npm cpu
  cpu=$(node --print process.arch)
  install -D "$binary" "$folder/package/bin/callboard"
  install "$connect" "$folder/package/bin/"
  cp "$root/LICENSE" "$notices" "$folder/package/"
  fill npm/package.json.in "VERSION=$version" "CPU=$cpu" >"$folder/package/package.json"
  # Use tar because npm pack supports only the slowest compression level.
  tar --create --directory "$folder" --owner 0 --group 0 package/{package.json,LICENSE,THIRD-PARTY-NOTICES,bin/callboard{,-connect}} |
    gzip "-$level" >"$made/callboard-$version-linux-$cpu.tgz"
}

part_pypi() {
  local venv
  venv=$("$root/tests/scripts/tools.sh" venv packaging "$root/packaging/pypi/requirements.txt")
  # The wheel is built from the sdist, which verifies that the sdist is complete.
  "$venv/bin/python" -m build --no-isolation --outdir "$made" "$source/sdks/python" >"$work/pypi.log" 2>&1 ||
    fail "$(cat "$work/pypi.log")"
  { cat "$root/LICENSE" && echo && cat "$notices"; } >"$work/LICENSE"
  python3 "$root/packaging/pypi/node_wheel.py" --binary "$binary" --licence "$work/LICENSE" --version "$version" \
    --connect "$connect" --glibc "$glibc" --level "$level" --out "$made"
}

# Writes the artifacts in Maven repository layout, without installing them into the local repository.
part_maven() {
  local java=$source/sdks/java group=$made/maven/io/callboard
  mvn --batch-mode --quiet -Dstyle.color=never -f "$java/pom.xml" -pl sdk -am -P packages -Dmaven.test.skip=true package
  install -D -m 644 "$java/pom.xml" "$group/callboard-java/$version/callboard-java-$version.pom"
  install -D -m 644 "$java/sdk/pom.xml" "$group/callboard-sdk/$version/callboard-sdk-$version.pom"
  cp "$java/sdk/target/callboard-sdk-$version"{,-sources,-javadoc}.jar "$group/callboard-sdk/$version/"
  local file
  for file in "$group"/*/"$version"/*; do sha1sum <"$file" | cut -d' ' -f1 >"$file.sha1"; done
  "$java/spring-boot-starter/package.sh" "$made/maven"
}

part_go() { "$source/sdks/go/package.sh" "$made"; }

part_rust() { "$source/sdks/rust/package.sh" "$made"; }

part_elixir() { "$source/sdks/elixir/package.sh" "$made"; }

part_dotnet() { CARGO_TARGET_DIR=$target "$source/sdks/dotnet/package.sh" "$made"; }

part_deb() {
  local tree=$work/deb share=$work/deb/usr/share own=$root/packaging/deb architecture
  local maintainer="${DEBFULLNAME:-The Callboard maintainers} <${DEBEMAIL:-maintainers@callboard.invalid}>"
  architecture=$(dpkg --print-architecture)
  install -D "$binary" "$tree/usr/bin/callboard"
  install "$connect" "$tree/usr/bin/"
  install -D -m 644 -t "$tree/usr/lib/systemd/system" "$own"/callboard{,-connect}.service
  install -D -m 644 -t "$tree/etc/callboard" "$own/callboard.toml"
  install -d -m 750 "$tree/etc/callboard-connect"
  install -d "$tree/etc/callboard-connect/secrets"
  install -m 644 "$own/environment" "$tree/etc/callboard-connect/"
  install -D -m 644 -t "$share/doc/callboard" "$own/copyright"
  # Append the notices to `copyright`, which is kept even on systems that exclude documentation.
  { echo && cat "$notices"; } >>"$share/doc/callboard/copyright"
  fill deb/changelog.in "VERSION=$version" "MAINTAINER=$maintainer" \
    "DATE=$(date --utc --rfc-email --date "@${SOURCE_DATE_EPOCH:-$(date +%s)}")" | gzip -9 --no-name >"$share/doc/callboard/changelog.gz"
  gzip -9 --no-name <"$root/CHANGELOG.md" >"$share/doc/callboard/NEWS.gz"
  mkdir -p "$share"/{bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d,man/man1}
  "$binary" completions bash >"$share/bash-completion/completions/callboard"
  "$binary" completions zsh >"$share/zsh/vendor-completions/_callboard"
  "$binary" completions fish >"$share/fish/vendor_completions.d/callboard.fish"
  "$binary" manpages --quiet "$share/man/man1"
  gzip -9 --no-name "$share"/man/man1/*
  install -D -t "$tree/DEBIAN" "$own/postinst" "$own/prerm"
  install -m 644 "$own/conffiles" "$tree/DEBIAN/"
  fill deb/control.in "VERSION=$version" "ARCHITECTURE=$architecture" "GLIBC=$glibc" "MAINTAINER=$maintainer" \
    "KILOBYTES=$(du -sk --apparent-size "$tree" | cut -f1)" >"$tree/DEBIAN/control"
  dpkg-deb --root-owner-group "-Z$deb_compression" "-z$level" --build "$tree" "$made/callboard_${version}_$architecture.deb" >/dev/null
}

part_image() {
  local context=$work/image image=callboard:$version
  install -D "$binary" "$context/target/docker/callboard"
  install "$connect" "$(dirname "$binary")/callboard-operator" "$context/target/docker/" ||
    fail "the image needs callboard-operator; build it with cargo build -p callboard-operator"
  cp -R "$source/docker" "$context/"
  # This image is distributed, unlike the one from `make up`, so it must include the licences.
  cp "$root/LICENSE" "$notices" "$context/"
  echo 'COPY LICENSE THIRD-PARTY-NOTICES /usr/share/doc/callboard/' >>"$context/docker/Dockerfile"
  DOCKER_BUILDKIT=1 docker build --quiet --file "$context/docker/Dockerfile" --tag "$image" --build-arg BINARY=given \
    ${CALLBOARD_BASE:+--build-arg "BASE=$CALLBOARD_BASE"} --build-arg "CERTIFICATES_BASE=${CALLBOARD_CERTIFICATES_BASE:-}" \
    "$context" >/dev/null
  docker run --rm "$image" --version >/dev/null && docker run --rm --entrypoint callboard-connect "$image" --version >/dev/null ||
    fail "a binary does not run in the image: set CALLBOARD_BASE to a base image with glibc $glibc or later"
  docker save --output "$made/callboard-image-$version.tar" "$image"
}

# === arguments ===

binary='' out=$target/packages level=9 deb_compression=xz parts=()
while [ $# -gt 0 ]; do
  case $1 in
    --binary) binary=$(realpath -e "${2:?--binary needs a file}") && shift || fail "the file given with --binary does not exist" ;;
    --out) out=${2:?--out needs a folder} && shift ;;
    --fast) level=1 deb_compression=gzip ;;
    npm | pypi | maven | go | rust | elixir | dotnet | deb | image) parts+=("$1") ;;
    *) fail "unknown argument $1; expected --binary FILE, --out FOLDER, --fast, npm, pypi, maven, go, rust, elixir, dotnet, deb or image" ;;
  esac
  shift
done
if [ ${#parts[@]} -eq 0 ]; then
  parts=(npm pypi maven go rust elixir)
  if command -v dotnet micromamba >/dev/null; then parts+=(dotnet); else echo "dotnet: NOT BUILT: the .NET SDK is not installed" >&2; fi
  if command -v dpkg-deb >/dev/null; then parts+=(deb); else echo "deb: NOT BUILT: dpkg-deb is not installed" >&2; fi
  if docker info >/dev/null 2>&1; then parts+=(image); else echo "image: NOT BUILT: no Docker engine is reachable" >&2; fi
fi
needs_binary() { [[ ${parts[*]} =~ npm|pypi|deb|image ]]; }
! needs_binary || find_binary

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
source=$work/source
"$root/packaging/copy.sh" "$source"
! needs_binary || write_notices
mkdir -p "$out"
for part in "${parts[@]}"; do
  began=$SECONDS
  # Build in a staging directory, so that a failure leaves no partial file in the output.
  made=$work/made-$part
  mkdir -p "$made"
  "part_$part"
  cp -R "$made/." "$out/"
  echo "$part: $((SECONDS - began)) s"
  (cd "$made" && find . -type f ! -name '*.sha1' -printf '  %8k KB  %P\n' | sort -k 3)
done
echo "The packages are in $out; see docs/install.md for installation instructions."
