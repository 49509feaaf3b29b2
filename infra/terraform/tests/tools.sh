# shellcheck shell=bash
# Finds or installs the tools for check and e2e. TF=tofu selects OpenTofu.

# shellcheck source=tools/local/common.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../../tools/local/common.sh"
# shellcheck source=tools/local/python.sh
source "$here/python.sh"

module=$checkout/infra/terraform
export TF=${TF:-terraform} TF_IN_AUTOMATION=1 TF_INPUT=0 CHECKPOINT_DISABLE=1 TFLINT_DISABLE_VERSION_CHECK=1
export AWS_EC2_METADATA_DISABLED=true PYTHONDONTWRITEBYTECODE=1

ensure_tools() {
    # With tools from the PATH, init downloads the provider.
    hash "$TF" tflint shellcheck 2>/dev/null || install_pinned_tools
}

install_pinned_tools() {
    local folder=$state/$TF packages
    case $TF in
        terraform) packages=(terraform=1.15.5) ;;
        tofu) packages=(opentofu=1.11.5) ;;
        *) fail "TF must be terraform or tofu." ;;
    esac
    packages+=(terraform-provider-aws=6.46.0 tflint=0.62.1 shellcheck=0.11.0)
    if [[ $(cat "$folder/stamp" 2>/dev/null) != "$folder ${packages[*]}" ]]; then
        hash micromamba 2>/dev/null || fail "tools are missing." "Install $TF, tflint and shellcheck, or micromamba to fetch them."
        say "$TF: installing into ${folder#"$checkout/"} (once)."
        rm -rf "$folder"
        micromamba create --quiet --yes --prefix "$folder" --override-channels --channel conda-forge "${packages[@]}"
        # OpenTofu looks for the same provider under another name.
        [[ $TF != tofu ]] || mv "$folder"/plugins/registry.{terraform.io,opentofu.org}
        printf 'provider_installation {\n  filesystem_mirror { path = "%s" }\n}\n' "$folder/plugins" >"$folder/cli.tfrc"
        printf '%s' "$folder ${packages[*]}" >"$folder/stamp"
    fi
    export PATH=$folder/bin:$PATH TF_CLI_CONFIG_FILE=$folder/cli.tfrc
}
