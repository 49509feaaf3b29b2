//! Describes errors in JSON that a user wrote.

/// Serde's message in one line, without the position and without the quoted value, which may be a
/// misplaced secret. `offending` is the byte at that position. Some bytes show the cause better
/// than serde's message does.
#[must_use]
pub fn json_problem(error: &serde_json::Error, offending: Option<u8>) -> String {
    let text = error.to_string().replace(char::is_control, " ");
    let place = format!(" at line {} column {}", error.line(), error.column());
    let text = text.strip_suffix(&place).unwrap_or(&text);
    let problem = ["invalid type: ", "invalid value: ", "unknown variant "]
        .into_iter()
        .find_map(|start| without_value(text, start))
        .unwrap_or_else(|| text.to_owned());
    match offending {
        Some(b'/' | b'#') if error.is_syntax() => {
            format!("{problem}; JSON has no comments")
        }
        // A single quote, or the first byte of a typographic one.
        Some(b'\'' | 0xe2) if error.is_syntax() => {
            format!("{problem}; JSON names and strings need \"double quotes\"")
        }
        _ => problem,
    }
}

fn without_value(text: &str, start: &str) -> Option<String> {
    let (before, rest) = text.split_once(start)?;
    let (value, after) = rest.rsplit_once(", expected ")?;
    let kind = value.split_once(['"', '`']).map_or(value, |(kind, _)| kind).trim_end();
    let kind = if kind.is_empty() { "(not shown)" } else { kind };
    Some(format!("{before}{start}{kind}, expected {after}"))
}

/// The same for a whole text, with line and column.
pub(crate) fn problem_in(text: &str, error: &serde_json::Error) -> String {
    if error.line() == 0 {
        return json_problem(error, None);
    }
    let line = text.split('\n').nth(error.line() - 1).unwrap_or_default();
    let offending = line.as_bytes().get(error.column().saturating_sub(1)).copied();
    let problem = json_problem(error, offending);
    format!("{problem} at line {} column {}", error.line(), error.column())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_names_a_comment_a_trailing_comma_or_wrong_quotes() {
        for (text, cause) in [
            ("{\"a\": 1, // one\n\"b\": 2}", "JSON has no comments at line 1 column 10"),
            ("{\n# one\n\"a\": 1}", "JSON has no comments at line 2 column 1"),
            ("{\"a\": 1,}", "trailing comma at line 1 column 9"),
            ("{'a': 1}", "\"double quotes\" at line 1 column 2"),
            ("{“a”: 1}", "\"double quotes\" at line 1 column 2"),
        ] {
            let error = serde_json::from_str::<serde_json::Value>(text).unwrap_err();
            let problem = problem_in(text, &error);
            assert!(problem.ends_with(cause), "{problem}");
        }
    }
}
