# shellcheck shell=bash
# A Python with the packages by which consumers read what the relay sends: the tests have it read by them. Sourced by up.

# find_consumers: set the array consumers, the line of .local/env about it.
find_consumers() {
    ensure_venv 'the consumers of the tests' "$state/consumers" "$here/consumers-requirements.txt"
    consumers=(CONSUMER_PYTHON="$state/consumers/bin/python")
}
