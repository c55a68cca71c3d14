#!/usr/bin/env bash
# Copies the working tree's tracked and untracked files into a new directory. Ignored files, such as build output, are
# skipped.
#
#   packaging/copy.sh FOLDER
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
mkdir "$1"
# git still lists files whose deletion is not committed, so ignore failed reads. tar's exit code 1 only means that a
# file changed while it was being read.
git -C "$root" ls-files -z --cached --others --exclude-standard |
  { tar --create --directory "$root" --null --ignore-failed-read --files-from - || [ $? -eq 1 ]; } |
  tar --extract --directory "$1"
