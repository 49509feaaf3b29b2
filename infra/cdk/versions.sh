# shellcheck shell=bash
# Tests the construct with other versions of the CDK than the lock file's. Sourced by check and check-newest.

# shellcheck source=tools/local/python.sh
source "$here/python.sh"
# shellcheck source=tests/released/releases.sh
source "$checkout/tests/released/releases.sh"

prepare_tests() {
    command -v npm >/dev/null || fail "npm is not installed. Install Node 26 or newer."
    take_lock
    ensure_venv check-cdk "$state/check-cdk" "$checkout/infra/cdk/requirements.txt"
    exec 9>&-
    export SAM_PYTHON=$state/check-cdk/bin/python
    export_last_release
}

# test_with NAME ARGUMENTS...: runs npm install with those in a copy of the construct, which is as deep in the checkout as the original.
test_with() (
    copy=$state/cdk-$1
    rm -rf "$copy" && mkdir "$copy"
    cp -R "$checkout"/infra/cdk/{bin,lib,test,package.json,template.json,template.py,tsconfig.json} "$copy"
    cd "$copy" || exit
    npm install --save-dev --save-exact --no-package-lock --no-progress --no-audit --no-fund "${@:2}"
    npm ls --depth 0 aws-cdk-lib constructs
    npx tsc
    node --test --test-reporter spec dist/test/*.test.js
)
