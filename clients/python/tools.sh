# shellcheck shell=bash
# The environment that check and bench run in. Sourced by them.

# shellcheck source=tools/local/common.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../tools/local/common.sh"
# shellcheck source=tools/local/python.sh
source "$here/python.sh"

package=$checkout/clients/python
venv=$state/client-python

enter_environment() {
    take_lock
    ensure_venv "The Python client's tools" "$venv" "$package/requirements.txt"
    ensure_uv "$venv/bin/python" >/dev/null
    exec 9>&-
    if [[ -z ${DATABASE_URL:-} || -z ${AWS_ENDPOINT_URL:-} ]]; then
        [[ -f $state/env ]] || fail "Postgres and LocalStack are not running." "Start them: make up"
        set -a
        # shellcheck source=/dev/null
        source "$state/env"
        set +a
    fi
    unset -v "${!OUTBOX_@}" AWS_PROFILE AWS_ENDPOINT_URL_SQS
    export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_DEFAULT_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true
    export NO_PROXY=127.0.0.1,${NO_PROXY:-} no_proxy=127.0.0.1,${no_proxy:-}
    export PYTHONPATH=$package/src:$checkout/shared/outbox-admin/python
    export PYTHONDONTWRITEBYTECODE='' PYTHONPYCACHEPREFIX=$venv/pycache
    PATH=$venv/bin:$(realpath -m "${CARGO_TARGET_DIR:-$checkout/target}/debug"):$PATH:$state/uv/bin
    cd "$package" || exit
}
