# shellcheck shell=bash
# Python environments with exactly the packages of a requirements file. Sourced by up and cargo-lambda.

# In the order of preference. The SAM CLI and checkov have no wheels for 3.15.
python_versions='3.14 3.15'
install_python='Install uv (https://docs.astral.sh/uv/), and run: uv python install 3.14'

# ensure_venv NAME FOLDER REQUIREMENTS: install, unless that is done and the requirements are still
# the same. The stamp is written last; it names the folder, since an environment can't be copied.
# VENV_PYTHON names the Python to use, for packages that work with any.
ensure_venv() {
    local name=$1 folder=$2 requirements=$3 stamp python log
    stamp="$folder $(cksum <"$requirements")"
    [[ ! -x $folder/bin/python || $(cat "$folder/stamp" 2>/dev/null) != "$stamp" ]] || return 0
    python=${VENV_PYTHON:-$(find_python 'ensurepip, venv')} || fail_without_python "$name"
    say "$name: installing into ${folder#"$checkout/"} with $("$python" --version) (once)."
    log=$(basename "$folder")-install
    if ! patiently "$log" "Installing $name" make_venv "$python" "$folder" "$requirements"; then
        show_tail "$logs/$log.log"
        fail "$name could not be installed. The whole output is in .local/log/$log.log." \
            "Check that this machine reaches a Python package index, and repeat the command." \
            "If a package failed to compile, it may be older than your Python. $install_python"
    fi
    printf '%s' "$stamp" >"$folder/stamp"
}

# find_python MODULES: prints the first Python that has a supported version and can import the modules.
find_python() {
    local candidate
    while read -r candidate; do
        if candidate=$(command -v "$candidate") && "$candidate" -c "
import sys, $1
sys.exit('%d.%d' % sys.version_info[:2] not in '$python_versions'.split())" </dev/null 2>/dev/null; then
            printf '%s' "$candidate"
            return
        fi
    done <<<"$(python_candidates)"
    return 1
}

# The distribution's build comes first: it is optimised, and a fifth faster than pyenv's. uv's and pyenv's need not be on the PATH.
python_candidates() {
    local version home=${HOME:-/}
    local from_uv=${UV_PYTHON_INSTALL_DIR:-${XDG_DATA_HOME:-$home/.local/share}/uv/python}
    for version in $python_versions; do
        printf '%s\n' "/usr/bin/python$version" "$from_uv/cpython-$version".*/bin/python3 "python$version" \
            "$home/.pyenv/versions/$version".*/bin/python
    done
    say python3
}

# fail_without_python NAME: Debian and Ubuntu ship a part of the venv module in a package of its own.
fail_without_python() {
    local python package
    python=$(find_python os) || fail "$1 needs Python ${python_versions// / or }, and none was found." "$install_python"
    package=$("$python" -c 'import sys; print("python%d.%d-venv" % sys.version_info[:2])')
    fail "$python lacks the module venv or ensurepip, which $1 needs." "On Debian or Ubuntu, run: sudo apt-get install $package" \
        "On other systems: $install_python"
}

# make_venv PYTHON FOLDER REQUIREMENTS: uv takes seconds where pip takes minutes; where it can't be had, pip does it.
# --no-deps: the file names every package, and nothing else may come in.
make_venv() {
    local python=$2/bin/python
    rm -rf "$2" && "$1" -m venv --without-pip "$2" || return 1
    ensure_uv "$1" && "$state/uv/bin/uv" pip install --python "$python" --no-deps --requirements "$3" && return
    "$python" -m ensurepip && "$python" -m pip install --disable-pip-version-check --no-deps --requirement "$3"
}

# All environments share one uv, because installing pip and uv takes longer than most of their own packages.
ensure_uv() {
    "$state/uv/bin/uv" --version 2>/dev/null && return
    "$1" -m venv --clear "$state/uv" && "$state/uv/bin/python" -m pip install --disable-pip-version-check uv
}
