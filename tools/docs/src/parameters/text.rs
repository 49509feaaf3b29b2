//! Adapts descriptions and names to each tool.

use std::collections::BTreeMap;

use anyhow::ensure;

/// Applies `Replace` and `Add`. A phrase that is gone is an error, so someone reads the new text.
pub(super) fn reword(
    text: &str,
    replace: &BTreeMap<String, String>,
    add: Option<&str>,
) -> anyhow::Result<String> {
    let mut text = text.to_owned();
    for (old, new) in replace {
        ensure!(text.contains(old), "Replace expects {old:?}, but the text is now {text:?}");
        text = text.replace(old, new);
    }
    Ok(match add {
        Some(sentences) => format!("{text} {sentences}"),
        None => text,
    })
}

/// The parameters that a text names: the words in backticks that start with a capital.
pub(super) fn mentions(text: &str) -> impl Iterator<Item = &str> {
    let quoted = text.split('`').skip(1).step_by(2);
    quoted.filter(|word| word.starts_with(char::is_uppercase))
}

/// Replaces each mention of a parameter, including its backticks.
pub(super) fn spell_mentions(text: &str, spell: impl Fn(&str) -> String) -> String {
    let mut spelled = text.to_owned();
    for name in mentions(text) {
        spelled = spelled.replace(&format!("`{name}`"), &spell(name));
    }
    spelled
}

/// `DatabaseHost` becomes `databaseHost`.
pub(super) fn camel_case(name: &str) -> String {
    name[..1].to_lowercase() + &name[1..]
}

/// `DatabaseHost` becomes `database_host`.
pub(super) fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}

/// `a, b or c`.
pub(super) fn alternatives(values: &[impl ToString]) -> String {
    let words: Vec<String> = values.iter().map(ToString::to_string).collect();
    match words.split_last() {
        Some((last, others)) if !others.is_empty() => format!("{} or {last}", others.join(", ")),
        _ => words.concat(),
    }
}

/// Indents each line that isn't empty by two spaces.
pub(super) fn indent(text: &str) -> String {
    let indented = |line: &str| if line.is_empty() { String::new() } else { format!("  {line}") };
    text.lines().map(indented).collect::<Vec<_>>().join("\n")
}
