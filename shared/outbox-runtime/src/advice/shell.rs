//! Quotes names for a shell.

/// A name as a shell takes it: in quotes if it has to be.
pub fn for_a_shell(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_.:/@%+,-".contains(c);
    if !name.is_empty() && !name.starts_with('-') && name.chars().all(is_plain) {
        return name.to_owned();
    }
    if name.chars().any(|c| c.is_control() || is_hidden(c)) {
        // In quotes a terminal would still obey them. Bash and zsh read this form.
        return format!("$'{}'", name.chars().map(escaped).collect::<String>());
    }
    format!("'{}'", name.replace('\'', r"'\''"))
}

/// Whether a character can't be seen, looks like a space, or reorders the text after it.
fn is_hidden(c: char) -> bool {
    (c.is_whitespace() && !c.is_ascii())
        || matches!(c, '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}')
        || matches!(c, '\u{2060}'..='\u{2069}' | '\u{feff}')
}

fn escaped(c: char) -> String {
    match c {
        '\'' | '\\' => format!("\\{c}"),
        c if c.is_control() => format!("\\u{:04x}", u32::from(c)),
        // As bytes, which a shell reads alike in every locale.
        c if is_hidden(c) => c.to_string().as_bytes().escape_ascii().to_string(),
        c => c.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_quoted_for_a_shell_only_where_it_has_to_be() {
        for (name, quoted) in [
            ("orders", "orders"),
            ("eu.orders-v1", "eu.orders-v1"),
            ("customer 7", "'customer 7'"),
            ("o'hara", r"'o'\''hara'"),
            ("*", "'*'"),
            ("-x", "'-x'"),
            ("x; touch y", "'x; touch y'"),
            ("it's\u{1b}[2J\\", r"$'it\'s\u001b[2J\\'"),
            ("a\u{202e}b\u{a0}", r"$'a\xe2\x80\xaeb\xc2\xa0'"),
            ("", "''"),
        ] {
            assert_eq!(for_a_shell(name), quoted);
        }
    }
}
