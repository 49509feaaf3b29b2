# shellcheck shell=bash
# Runs the steps of .ci/run, in lanes side by side. Each step's output appears in one piece when the step ends.
# The first failure ends the run.

logs=$PWD/.local/log/ci
lanes=()

rm -rf "$logs"
mkdir -p "$logs"
touch "$logs/times" "$logs/failures"
trap finish EXIT
trap 'exit 130' INT TERM HUP

# step COMMAND...
step() {
    local name=$* log status=0 elapsed user system
    local TIMEFORMAT='%0R %0U %0S'
    log=$logs/${name//[^a-zA-Z0-9]/-}.log
    echo "--- $name: started after $(minutes "$SECONDS")"
    { time "$@" &>"$log" </dev/null; } 2>"$log.time" || status=$?
    read -r elapsed user system <"$log.time"
    rm "$log.time"
    (
        flock 8
        echo "=== $name: exit status $status after $(minutes "$elapsed")"
        cat "$log"
        row "$(minutes $((SECONDS - elapsed)))" "$(minutes "$elapsed")" "$(minutes $((user + system)))" "$name" >>"$logs/times"
        ((status == 0)) || echo "FAILED: $name. Its output is above, and in ${log#"$PWD/"}." >>"$logs/failures"
    ) 8>"$logs/lock"
    return "$status"
}

# lane "COMMAND"...: starts the commands, one after the other, in a process group of their own.
lane() {
    local command
    set -m
    for command in "$@"; do
        # shellcheck disable=SC2086 # The words of a command.
        step $command
    done &
    lanes+=($!)
    set +m
}

# A lane of lower priority, which hardly slows the others.
spare_time_lane() {
    lane "$@"
    renice --priority "$(($(nice) + 10))" --pgrp "${lanes[-1]}" >/dev/null
}

# Returns when all lanes have passed, and exits when one has failed.
wait_for_lanes() {
    local pid running=("${lanes[@]}") left
    while ((${#running[@]} > 0)); do
        sleep 0.2
        left=()
        for pid in "${running[@]}"; do
            if kill -0 "$pid" 2>/dev/null; then left+=("$pid"); else wait "$pid"; fi
        done
        running=("${left[@]}")
    done
    stop_lanes
}

# Ends what is left in each lane's process group. A step gets ten seconds to stop its own servers.
stop_lanes() {
    local group
    for group in "${lanes[@]}"; do
        kill -INT -- "-$group" 2>/dev/null || true
    done
    for group in "${lanes[@]}"; do
        for _ in {1..50}; do
            kill -0 -- "-$group" 2>/dev/null || break
            sleep 0.2
        done
        kill -KILL -- "-$group" 2>/dev/null || true
    done
    lanes=()
}

finish() {
    local status=$? failures
    failures=$(<"$logs/failures") # Before other steps fail because they are stopped.
    stop_lanes
    make down || status=1
    echo
    row start time CPU step
    sort --version-sort --ignore-leading-blanks "$logs/times"
    row '' "$(minutes "$SECONDS")" '' 'in all'
    [[ -z $failures ]] || echo "$failures"
    exit "$status"
}

row() { printf '%7s %7s %7s  %s\n' "$@"; }

minutes() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }
