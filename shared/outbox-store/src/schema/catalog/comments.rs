//! Removes the comments from a definition, because some migration tools remove them before they
//! install it.

/// Postgres prints a function's body between two of these. The body is code, and any other dollar
/// quote is a string.
const BODY_QUOTE: &str = "$function$";

/// The SQL with a space in place of each comment. Strings and quoted names stay as they are.
pub(super) fn strip(sql: &str) -> String {
    let mut code = String::with_capacity(sql.len());
    let mut rest = sql;
    while !rest.is_empty() {
        let (token, after) = rest.split_at(token_length(rest).unwrap_or(rest.len()));
        let is_comment = token.starts_with("--") || token.starts_with("/*");
        code.push_str(if is_comment { " " } else { token });
        rest = after;
    }
    code
}

/// The length of the comment, string, word or character at the start. `None` if it lasts to the
/// end.
fn token_length(sql: &str) -> Option<usize> {
    match sql.as_bytes() {
        [b'-', b'-', ..] => sql.find(['\n', '\r']),
        [b'/', b'*', ..] => block_comment_length(sql.as_bytes()),
        [b'E' | b'e', b'\'', ..] => escape_string_length(sql.as_bytes()),
        [b'\'' | b'"', ..] => quoted_length(sql, &sql[..1]),
        [b'$', ..] => match dollar_quote(sql) {
            Some(BODY_QUOTE) => Some(BODY_QUOTE.len()),
            Some(quote) => quoted_length(sql, quote),
            None => Some(1),
        },
        _ => word_length(sql).map(|length| length.max(1)),
    }
}

fn word_length(sql: &str) -> Option<usize> {
    sql.find(|c: char| c.is_ascii() && !c.is_ascii_alphanumeric() && c != '_')
}

fn dollar_quote(sql: &str) -> Option<&str> {
    let quote = &sql[..word_length(&sql[1..])? + 2];
    quote.ends_with('$').then_some(quote)
}

fn quoted_length(sql: &str, quote: &str) -> Option<usize> {
    Some(sql[quote.len()..].find(quote)? + 2 * quote.len())
}

fn escape_string_length(sql: &[u8]) -> Option<usize> {
    let mut at = 2;
    loop {
        match sql.get(at..)? {
            [b'\\', ..] | [b'\'', b'\'', ..] => at += 2,
            [b'\'', ..] => return Some(at + 1),
            _ => at += 1,
        }
    }
}

/// Block comments nest.
fn block_comment_length(sql: &[u8]) -> Option<usize> {
    let (mut at, mut depth) = (2, 1);
    while depth > 0 {
        (at, depth) = match sql.get(at..at + 2)? {
            b"/*" => (at + 2, depth + 1),
            b"*/" => (at + 2, depth - 1),
            _ => (at + 1, depth),
        };
    }
    Some(at)
}

#[cfg(test)]
mod tests {
    use super::strip;

    #[test]
    fn each_kind_of_comment_becomes_a_space() {
        assert_eq!(strip("a-- it's\r\nb/* c /* é */ ' */d--"), "a \r\nb d ");
        assert_eq!(strip("$function$ $1-- a\n$function$"), "$function$ $1 \n$function$");
        assert_eq!(strip(r"date'\'-- a"), r"date'\' ");
    }

    #[test]
    fn comment_markers_in_strings_and_quoted_names_are_left_alone() {
        for sql in
            ["'a''--'", r"E'''\'--'", "\"--\"", "$$'--$$", "$é$ $$ /* $é$", "'--", r"E'\", "$"]
        {
            assert_eq!(strip(sql), sql);
        }
    }
}
