# Shared code of the database server scripts, which source this file. Each script defines the functions
# `create FOLDER [HOW...]`, `url FOLDER`, `launch FOLDER`, `halt FOLDER`, `crash FOLDER` and `remove FOLDER`. It also
# sets OWNER, the user that runs the server if the script runs as root.
# shellcheck shell=bash disable=SC2034

USER_NAME=callboard
PASSWORD=callboard
tools=$(dirname "$0")/tools.sh
"$tools" heavy-only "a database server"

die() { echo "$(basename "$0"): $*" >&2; exit 1; }

as_owner() {
    if [ "$(id -u)" -eq 0 ]; then
        setpriv --reuid="$OWNER" --regid="$(id -g "$OWNER")" --clear-groups -- "$@"
    else
        "$@"
    fi
}

# Prints an unused port below the ephemeral range. Also checks UDP, because tests reserve a TCP port by binding the UDP
# port with the same number.
free_port() {
    local port
    while :; do
        port=$((20000 + (RANDOM * 32768 + RANDOM) % 12000))
        grep -qs ":$(printf %04X "$port") " /proc/net/{tcp,tcp6,udp} || { echo "$port"; return; }
    done
}

# Succeeds if any thread of the process is alive. Checking only the process is not enough: it stays listed after it
# exits until it is reaped, and its last thread may still have files open.
is_running() { [[ $(ps -L -o stat= -p "$1") =~ [DRST] ]]; }

# end_process SIGNAL PID_FILE
end_process() {
    local process
    process=$(cat "$2" 2>/dev/null) || return 0
    kill "-$1" "$process" 2>/dev/null || true
    while is_running "$process"; do sleep 0.02; done
    rm -f "$2"
}

# Creates a CA, certificates from that CA for the server and for the user "certified", and an unrelated second CA.
certificates() (
    command -v openssl >/dev/null || "$tools" debian openssl
    cd "$1"
    one() {
        as_owner openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 \
            -keyout "$1.key" -out "$1.pem" -subj "/CN=$2" "${@:3}" 2>/dev/null
    }
    signed=(-CA ca.pem -CAkey ca.key -addext basicConstraints=CA:FALSE)
    one ca ca
    one other-ca other
    one server server "${signed[@]}" -addext subjectAltName=IP:127.0.0.1
    one client certified "${signed[@]}"
)

main() {
    folder=${2:-}
    case "${1:-}" in
    start | run)
        folder=$(mktemp -d -t "callboard-$(basename "$0" .sh)-XXXXXX")
        trap 'remove "$folder"' EXIT
        [ "$(id -u)" -ne 0 ] || chown "$OWNER" "$folder"
        chmod 755 "$folder"
        create "$folder" "${@:2}" </dev/null >&2
        url "$folder"
        echo "$folder"
        if [ "$1" = run ]; then cat >/dev/null; else trap - EXIT; fi
        ;;
    stop)
        [ -f "$folder/port" ] || die "stop requires the directory that start printed"
        remove "$folder"
        ;;
    halt | crash) "$1" "$folder" ;;
    again) launch "$folder" || { tail -20 "$folder/log" >&2; die "the server did not start again"; } ;;
    *) sed -n '2,/^set/p' "$0" | grep '^#' | cut -c3-; exit 2 ;;
    esac
}

# Retries, because another test may take the port before the server binds it.
launch_anywhere() {
    for _ in $(seq 5); do
        free_port >"$1/port"
        if launch "$1"; then return; fi
    done
    cat "$1/log" >&2
    die "the server did not start"
}
