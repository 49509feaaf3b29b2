# Prints an SQL file with fresh copies between its lines "-- begin FILE" and "-- end FILE".
# With "-- begin FILE NAME...", it copies only those functions and views, each from its CREATE to the end of its COMMENT.
# Of a statement DO $block$, it copies only the block.

function copy_all(file,    line) {
    while ((getline line < file) > 0) if (line !~ /^(DO [$]block[$]|[$]block[$];)$/) print line
    close(file)
}

function copy_one(file, name,    line, part, n_copied) {
    while ((getline line < file) > 0) {
        if (line ~ "^CREATE OR REPLACE (FUNCTION|VIEW) outbox[.]" name "([( ]|$)") part = "definition"
        if (part == "") continue
        print line
        if (line ~ /^COMMENT ON /) part = "comment"
        if (part == "comment" && line ~ /';$/) {
            part = ""
            n_copied++
        }
    }
    close(file)
    if (!n_copied) {
        print file " has no function or view " name " with a COMMENT" > "/dev/stderr"
        exit 1
    }
}

/^-- end sql\// { in_copy = 0 }
!in_copy { print }
/^-- begin sql\// {
    in_copy = 1
    if (NF == 3) copy_all($3)
    for (field = 4; field <= NF; field++) copy_one($3, $field)
}
