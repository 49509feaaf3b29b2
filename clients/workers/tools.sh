# shellcheck shell=bash
# The environment that check and bench run in: Python's, with the compiled TypeScript tests. Sourced by them.

folder=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd -P)
export AWS_REGION=us-east-1 # For the SDK of Node

# shellcheck source=clients/typescript/scripts/npm.sh
(source "$folder/../typescript/scripts/npm.sh" && prepare_tests >&2)
# shellcheck source=clients/python/tools.sh
source "$folder/../python/tools.sh"
enter_environment >&2
export PYTHONPATH=$PYTHONPATH:$package
cd "$folder" || exit
