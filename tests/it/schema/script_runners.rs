//! The printed SQL in runners that don't know dollar quotes, and so rewrite the code inside them.
//!
//! PHP's PDO before 8.4 replaces each `?` with a parameter. Spring's `ScriptUtils` removes comments
//! and joins lines. Both skip quoted text, where they take a backslash for an escape.

use outbox_store::{SCHEMA_VERSION, Schema, install_sql, roles_sql, upgrade_sql};

/// Migrations up to this one were released without this check.
const LAST_UNCHECKED: i32 = 22;

const QUESTION_MARK: &str = "PDO replaces this question mark: use a function such as jsonb_exists";
const CONTINUED: &str = "Spring joins this string to the one before: put || between them";
const LONE_QUOTE: &str = "the runners miss the end of this quote";
const GLUED: &str = "Spring joins the words around this comment: put a space before it";

/// The length of the comment, quoted text or character at the start, as the runners read it.
fn token_length(sql: &str) -> Option<usize> {
    if sql.starts_with("--") {
        return Some(sql.find('\n').unwrap_or(sql.len()));
    }

    let mut characters = sql.char_indices();
    let (_, first) = characters.next()?;
    if !['\'', '"'].contains(&first) {
        return Some(first.len_utf8());
    }

    while let Some((at, character)) = characters.next() {
        if character == first {
            return Some(at + 1);
        }
        if character == '\\' {
            characters.next();
        }
    }
    None
}

/// The first line that a runner would break, and why.
fn first_hazard(sql: &str) -> Option<(&str, &'static str)> {
    let mut end_of_string = None;
    let mut at = 0;

    while at < sql.len() {
        let (before, rest) = sql.split_at(at);
        let found = |hazard| sql.lines().nth(before.matches('\n').count()).zip(Some(hazard));
        let Some(length) = token_length(rest) else { return found(LONE_QUOTE) };

        match &rest[..length] {
            "?" => return found(QUESTION_MARK),
            " " | "\n" => {}
            comment if comment.starts_with("--") => {
                if before.ends_with(|last: char| !last.is_whitespace()) {
                    return found(GLUED);
                }
            }
            quoted if quoted.contains("$$") || quoted.contains("\n$function$") => {
                return found(LONE_QUOTE);
            }
            string if string.starts_with('\'') => {
                if end_of_string.is_some_and(|end| end < at) {
                    return found(CONTINUED);
                }
                end_of_string = Some(at + length);
            }
            _ => end_of_string = None,
        }
        at += length;
    }
    None
}

#[test]
fn the_install_and_new_upgrades_have_nothing_that_php_or_spring_would_break() {
    let schema = Schema::default();
    assert_eq!(first_hazard(&install_sql(&schema)), None);
    assert_eq!(first_hazard(roles_sql()), None);
    for from in LAST_UNCHECKED..SCHEMA_VERSION {
        assert_eq!(first_hazard(&upgrade_sql(&schema, from, SCHEMA_VERSION)), None, "from {from}");
    }
}

#[test]
fn each_hazard_is_found_in_code_but_not_in_strings_or_comments() {
    for (sql, expected) in [
        ("DO $do$ a ?| b $do$", Some(QUESTION_MARK)),
        ("'a' -- b\n  'c'", Some(CONTINUED)),
        ("$$it's$$, $$it's$$", Some(LONE_QUOTE)),
        (r"'\'", Some(LONE_QUOTE)),
        ("a-- b\nc", Some(GLUED)),
        ("'it''s?' -- it's?\n || E'\\\\' || \"é?\"", None),
    ] {
        assert_eq!(first_hazard(sql).map(|(_, hazard)| hazard), expected, "{sql}");
    }
}
