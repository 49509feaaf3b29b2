# shellcheck shell=bash
# Reads the pages and the files that users copy. Sourced by the checks of go and spring-boot.
# On those pages, the first line of each block of code is a comment that names its file.

checkout=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd -P)
export REPOSITORY=$checkout

# sections_of PAGE PATTERN: prints the sections whose whole title matches.
sections_of() { awk -v title="^## ($2)\$" '/^## / { wanted = ($0 ~ title) } wanted' "$1"; }

# sections_without PAGE PATTERN: prints the others.
sections_without() { awk -v title="^## ($2)\$" '/^## / { unwanted = ($0 ~ title) } !unwanted' "$1"; }

# Runs the commands of the Markdown on stdin, and saves its files. Properties are added to their file.
follow() {
    local script
    script=$(awk '/^```$/ { print closing; inside = 0 }
                  inside
                  /^```sh$/ { inside = 1; closing = "" }
                  /^```(go|java|kotlin|properties|sql|yaml)$/ {
                      redirect = /properties/ ? ">>" : ">"
                      getline; inside = 1; closing = "END"
                      print "mkdir -p $(dirname " $2 "); cat " redirect $2 " <<\\END"; print
                  }')
    [[ $script ]] || { echo "the page has no such section" >&2 && return 1; }
    bash -euc "$script" </dev/null
}

# Fails unless each file in the Markdown on stdin is the same in the current folder.
compare_with_example() {
    local text files file
    text=$(cat)
    files=$(awk '/^```(go|java|properties|sql|yaml)$/ { getline; print $2 }' <<<"$text" | sort -u | grep .)
    for file in $files; do
        awk -v file="$file" '/^```/ { found = 0 } found; /^```./ { getline; found = ($2 == file) }' <<<"$text" |
            diff --unified --label "$file" --label "the page" "$file" -
    done
}

# check_headers FILE...: each begins with today's version, its own path and the licence.
check_headers() {
    local file version licence
    version=$(sed -n 's/^version = "\(.*\)"/\1/p' "$checkout/Cargo.toml")
    licence=$(sed -n 's/^license = "\(.*\)"/\1/p' "$checkout/Cargo.toml")
    for file; do
        printf '// Outbox relay %s, %s\n// SPDX-License-Identifier: %s\n' "$version" "${file#"$checkout/"}" "$licence" |
            diff --unified --label expected --label "$file" - <(head -n 2 "$file")
    done
}
