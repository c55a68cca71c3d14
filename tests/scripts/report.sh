# Shell functions that report tests as JUnit XML into $CALLBOARD_REPORTS. The commands of tests/suites.toml can call them
# directly, and scripts source this file. Outside the test runner the variable is unset, and no report is written.
# shellcheck shell=bash

report_root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)

# Prints a new path for a report.
report_file() {
  if [ -n "${CALLBOARD_REPORTS:-}" ]; then mktemp --dry-run --suffix=.xml "$CALLBOARD_REPORTS/XXXXXXXX"; else echo /dev/null; fi
}

# record NAME EXIT_CODE: reports one test that has run.
record() {
  local name failure=
  name=$(sed 's/&/\&amp;/g; s/</\&lt;/g; s/"/\&quot;/g' <<<"$1")
  [ "$2" -eq 0 ] || failure="<failure message=\"exit code $2\"/>"
  printf '<testsuite><testcase name="%s">%s</testcase></testsuite>\n' "$name" "$failure" >"$(report_file)"
}

# check NAME COMMAND...: runs a command as one test. Exit code 77 is passed on: the runner reports it as a skip.
check() {
  local code=0
  "${@:2}" || code=$?
  [ "$code" -eq 77 ] || record "$1" "$code"
  return "$code"
}

# cargo_tests FILTER [WORD...]: runs the Rust tests of a filter in tests/suites.toml.
cargo_tests() { "$report_root/tests/run.py" cargo-tests "$@"; }

# node_tests COMMAND...: runs a command that calls `node --test` once.
node_tests() {
  # Node.js syncs its report, which fails for /dev/null.
  if [ -z "${CALLBOARD_REPORTS:-}" ]; then
    "$@"
    return
  fi
  NODE_OPTIONS="${NODE_OPTIONS:-} --test-reporter=spec --test-reporter-destination=stdout \
    --test-reporter=junit --test-reporter-destination=\"$(report_file)\"" "$@"
}

# python_tests ARGUMENT...: runs pytest from the Python SDK's development environment.
python_tests() { python_tool pytest --junitxml="$(report_file)" "$@"; }

# python_tool PROGRAM ARGUMENT...: runs a program of that environment.
python_tool() {
  local venv
  venv=$(cd "$report_root" && tests/scripts/tools.sh venv python sdks/python) || return
  "$venv/bin/$1" "${@:2}"
}

# maven_tests ARGUMENT...: runs Maven on the Java SDK and its modules.
maven_tests() {
  local code=0 reports=("$report_root/sdks/java" "$report_root/examples")
  # Skip node_modules. Other suites may reinstall it during the search, which would make find fail.
  reports+=(-name node_modules -prune -o -path '*/target/surefire-reports/TEST-*.xml')
  # Delete the old reports, because Surefire keeps the reports of tests that no longer exist.
  find "${reports[@]}" -exec rm {} +
  mvn -B --no-transfer-progress -Dstyle.color=never -f "$report_root/sdks/java/pom.xml" "$@" || code=$?
  [ -z "${CALLBOARD_REPORTS:-}" ] || find "${reports[@]}" -exec cp -t "$CALLBOARD_REPORTS" {} +
  return "$code"
}
