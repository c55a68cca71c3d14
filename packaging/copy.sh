#!/usr/bin/env bash
# Copies what git tracks or would track, as it is now, into a new folder: nothing that was built comes along.
#
#   packaging/copy.sh FOLDER
set -euo pipefail

root=$(cd "$(dirname "$0")/.." && pwd)
mkdir "$1"
# A file that was deleted and not yet committed is still listed. The code 1 only says that one was touched meanwhile.
git -C "$root" ls-files -z --cached --others --exclude-standard |
  { tar --create --directory "$root" --null --ignore-failed-read --files-from - || [ $? -eq 1 ]; } |
  tar --extract --directory "$1"
