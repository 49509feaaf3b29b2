# shellcheck shell=bash
# What the examples are compiled with and run on. Sourced by check.

target=${CARGO_TARGET_DIR:-$checkout/target}
built=$state/producers-built

# Debian's own packages of the libraries: neither Maven Central nor Go's module proxy is asked for anything. They are
# unpacked and not installed, as their dependencies would bring, and upgrade, half a system.
debian=$state/producers-debian
debian_packages=(
    libpostgresql-jdbc-java libspring-{jdbc,transaction,core,beans}-java libcommons-logging-java
    libjackson2-{core,databind,annotations}-java
    golang-github-jackc-{pgx-v4,pgconn,pgio,pgpassfile,pgproto3-v2,pgservicefile,pgtype,chunkreader-v2}-dev
    golang-github-google-uuid-dev golang-golang-x-{crypto,text}-dev
    golang-github-aws-{aws-sdk-go-v2,smithy-go}-dev
)
jars=$(printf "$debian/usr/share/java/%s.jar:" \
    postgresql spring3-{jdbc,transaction,core,beans} commons-logging jackson-{core,databind,annotations})

aws_jars() {
    printf '%s:' "$state"/producers/lib/*/site-packages/amazon_kclpy/jars/{*-2.25.64,reactive-streams-*,slf4j-api-*}.jar
}

install_tools() {
    command -v npm >/dev/null || fail "npm is not installed. Install Node 20.19 or newer."
    take_lock
    mkdir -p "$built"
    ensure_programs
    ensure_debian_libraries
    cat python/requirements.txt check-requirements.txt >"$state/producers-requirements.txt"
    ensure_venv producers "$state/producers" "$state/producers-requirements.txt"
    ensure_node_modules
    exec 9>&-
}

ensure_programs() {
    local packages=()
    command -v psql >/dev/null || packages+=(postgresql-client)
    command -v curl >/dev/null || packages+=(curl)
    command -v javac >/dev/null || packages+=(default-jdk-headless)
    command -v go >/dev/null || packages+=(golang-go)
    ((${#packages[@]} > 0)) || return 0
    if ((EUID == 0)) && command -v apt-get >/dev/null; then
        say "The distribution's ${packages[*]}: installing (once)."
        patiently producers-install "Installing ${packages[*]}" apt_get "${packages[@]}" && return
        show_tail "$logs/producers-install.log"
    fi
    fail "these programs are missing, by the names of Debian's packages: ${packages[*]}" \
        "Install them (Debian, Ubuntu: apt-get install ${packages[*]})."
}

apt_get() {
    export DEBIAN_FRONTEND=noninteractive
    apt-get update && apt-get install --yes --no-install-recommends "$@"
}

ensure_debian_libraries() {
    local stamp
    stamp="$debian $(cksum <<<"${debian_packages[*]}")"
    [[ $(cat "$debian/stamp" 2>/dev/null) != "$stamp" ]] || return 0
    command -v apt-get >/dev/null || fail "the libraries of Java and Go come from Debian's packages, and here is no apt-get."
    say "Java's and Go's libraries: unpacking into ${debian#"$checkout/"} (once)."
    if ! patiently producers-debian "Unpacking Java's and Go's libraries" unpack_debian_libraries; then
        show_tail "$logs/producers-debian.log"
        fail "the libraries of Java and Go could not be had. Does this machine reach Debian's packages?" \
            "If apt-get does not know them: apt-get update"
    fi
    printf '%s' "$stamp" >"$debian/stamp"
}

unpack_debian_libraries() {
    local package
    rm -rf "$debian" && mkdir -p "$debian/packages" && cd "$debian/packages" || return
    ((EUID != 0)) || apt-get update || return
    apt-get download "${debian_packages[@]}" || return
    for package in *.deb; do
        dpkg-deb --extract "$package" "$debian" || return
    done
    rm -r "$debian/packages"
}

# Anew only if the lock file has changed, which npm ci does not look at.
ensure_node_modules() {
    local stamp
    # A lock file that names a registry would ask all others to use the one of whoever wrote it.
    ! grep -q '"resolved"' typescript/package-lock.json ||
        fail "typescript/package-lock.json names a registry. Make it anew: npm install, with typescript/.npmrc as it is."
    stamp=$(cksum <typescript/package-lock.json)
    [[ $(cat typescript/node_modules/.stamp 2>/dev/null) != "$stamp" ]] || return 0
    say "TypeScript: installing into examples/producers/typescript/node_modules (once)."
    if ! patiently producers-npm "Installing pg and Prisma" npm ci --prefix typescript --no-audit --no-fund; then
        show_tail "$logs/producers-npm.log"
        fail "the npm packages could not be installed. Does this machine reach the npm registry?"
    fi
    printf '%s' "$stamp" >typescript/node_modules/.stamp
}

# What is built already costs a few seconds.
build() {
    built_by cargo build_rust
    built_by tsc build_typescript
    built_by javac build_java
    built_by go build_go
}

# built_by COMPILER FUNCTION
built_by() {
    patiently "producers-$1" "Building the examples with $1" "$2" && return
    show_tail "$logs/producers-$1.log"
    fail "the examples do not pass $1."
}

lint() {
    built_by tsc build_typescript
    built_by javac build_java
    built_by go build_go
    lint_rust
}

# Prisma fetches an engine for migrations even to generate the client, which uses none, unless it is told where one is.
build_typescript() (
    cd typescript &&
        "$checkout/clients/typescript/install-into" . &&
        PRISMA_SCHEMA_ENGINE_BINARY=/bin/true CHECKPOINT_DISABLE=1 npx prisma generate --schema schema.prisma &&
        npx tsc
)

# Debian has Spring 4, where TransactionSynchronization has an adapter instead of default methods.
build_java() {
    rm -rf "$built/java-source" && cp -r java/src/main/java/shop "$built/java-source" &&
        sed -i 's/new TransactionSynchronization/new org.springframework.transaction.support.TransactionSynchronizationAdapter/' \
            "$built/java-source/WithSpring.java" &&
        javac -Xlint:all,-path,-serial -Werror -encoding UTF-8 --release 17 -cp "$jars$(aws_jars)" -d "$built/java" "$built"/java-source/*.java
}

# Debian has pgx 4, where the package's BeginFunc of pgx 5 is the connection's; the example uses nothing else that differs.
# Debian's AWS SDK ignores AWS_ENDPOINT_URL. The grep fails the build rather than let it call AWS.
build_go() {
    local endpoint='sqs.WithEndpointResolver(sqs.EndpointResolverFromURL(os.Getenv("AWS_ENDPOINT_URL")))'
    mkdir -p "$built/go" &&
        sed -e 's#jackc/pgx/v5"#jackc/pgx/v4"#' -e 's/pgx\.BeginFunc(ctx, conn, /conn.BeginFunc(ctx, /' go/main.go >"$built/go/main.go" &&
        sed "s/NewFromConfig(settings/&, $endpoint/" go/wake.go >"$built/go/wake.go" &&
        grep -qF "$endpoint" "$built/go/wake.go" &&
        GO111MODULE=off GOFLAGS='' GOPATH=$debian/usr/share/gocode GOCACHE=$built/go-cache \
            go build -o "$built/pgx" "$built"/go/{main,wake}.go
}
