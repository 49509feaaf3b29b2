# shellcheck shell=bash
# PgBouncer's program, for the tests of the transaction pooler. Sourced by up. The tests start it themselves.

# Sets pgbouncer, the line of .local/env about it: the machine's own, else, as root on Debian or Ubuntu, the
# distribution's. Neither PyPI nor npm has one. Nothing but those tests needs it, so without it up goes on.
find_pgbouncer() {
    pgbouncer=()
    local program
    if ! program=$(pgbouncer_on_machine) && install_pgbouncer; then
        program=$(pgbouncer_on_machine) || true
    fi
    if [[ -z $program ]]; then
        report PgBouncer "not here; its tests will fail until the system's package pgbouncer is installed"
        return
    fi
    report PgBouncer "$program, for the tests"
    pgbouncer=(PGBOUNCER="$program")
    ! tracks_statements "$program" || return 0
    if [[ -x ${TRACKING_PGBOUNCER:-} ]]; then
        pgbouncer+=(TRACKING_PGBOUNCER="$TRACKING_PGBOUNCER")
    elif build_pgbouncer; then
        pgbouncer+=(TRACKING_PGBOUNCER="$built_pgbouncer")
    else
        report PgBouncer "older than 1.21; the tests of prepared statements will fail until TRACKING_PGBOUNCER names a newer one"
    fi
}

# Debian keeps it off the PATH of those who aren't root.
pgbouncer_on_machine() { PATH=$PATH:/usr/sbin:/usr/local/sbin command -v pgbouncer; }

install_pgbouncer() {
    ((EUID == 0)) && command -v apt-get >/dev/null || return 1
    say "PgBouncer: installing the distribution's package (once)."
    patiently pgbouncer-install "Installing PgBouncer" apt_get_pgbouncer && return
    say "PgBouncer: apt-get failed (.local/log/pgbouncer-install.log tells why)."
    return 1
}

# The package may start a service. It wasn't there before, so nobody needs it: stop it.
apt_get_pgbouncer() {
    export DEBIAN_FRONTEND=noninteractive
    apt-get update &&
        apt-get install --yes --no-install-recommends pgbouncer || return 1
    service pgbouncer stop || true
}

# Since 1.21, it can track prepared statements.
tracks_statements() {
    "$1" --version | awk -F '[ .]' 'NR == 1 { is_new = $2 > 1 || $3 >= 21 } END { exit !is_new }'
}

# tests/src/local.rs looks here too. setpriv can start it for the user nobody, even if only root may enter the checkout.
built_pgbouncer=$state/pgbouncer/pgbouncer

# Debian 12 has PgBouncer 1.18. As root there, this builds that of Debian 13.
build_pgbouncer() {
    [[ ! -x $built_pgbouncer ]] || return 0
    ((EUID == 0)) && grep -qs '^ID=debian$' /etc/os-release || return 1
    say "PgBouncer: building a newer one from Debian's source, into .local/pgbouncer (once)."
    patiently pgbouncer-build "Building PgBouncer" make_pgbouncer && return
    say "PgBouncer: the build failed (see .local/log/pgbouncer-build.log)."
    return 1
}

# apt gets its own list of sources, so that the machine's stays as it is.
make_pgbouncer() {
    local work=$state/pgbouncer-build mirror
    local apt=(apt-get -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$work/lists"
        -o "Dir::Cache=$work")
    export DEBIAN_FRONTEND=noninteractive
    # shellcheck disable=SC2016 # apt fills in its own variable
    apt-get update &&
        apt-get install --yes --no-install-recommends gcc make pkg-config libevent-dev libssl-dev &&
        mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p) &&
        rm -rf "$work" && mkdir -p "$work/lists/partial" && cd "$work" &&
        echo "deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror trixie main" >sources.list &&
        "${apt[@]}" update &&
        "${apt[@]}" source --download-only pgbouncer &&
        tar --extract --file pgbouncer_*.orig.tar.* --strip-components 1 &&
        ./configure --without-cares CFLAGS=-O1 && make -j 2 pgbouncer &&
        install -D pgbouncer "$built_pgbouncer" && rm -rf "$work"
}
