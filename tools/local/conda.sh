# shellcheck shell=bash
# Programs from conda-forge, at exact versions.

# shellcheck source=tools/local/common.sh
source "$(dirname "${BASH_SOURCE[0]}")/common.sh"

# ensure_conda FOLDER NAME=VERSION...: installs them in FOLDER/bin, unless that is done.
ensure_conda() {
    local folder=$1 stamp=$*
    shift
    [[ $(cat "$folder/stamp" 2>/dev/null) != "$stamp" ]] || return 0
    hash micromamba 2>/dev/null || fail "micromamba is missing, which installs $*."
    say "$*: installing into ${folder#"$checkout/"} (once)."
    rm -rf "$folder"
    micromamba create --quiet --yes --prefix "$folder" --override-channels --channel conda-forge "$@"
    printf '%s' "$stamp" >"$folder/stamp"
}
