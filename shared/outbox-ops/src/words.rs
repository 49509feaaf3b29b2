//! Ages, counts and names, as findings and advice write them.

pub(crate) use outbox_runtime::advice::name_in_sql as schema_in_sql;

/// A destination's name, in quotes if it starts or ends with a space, which nobody would see.
pub fn name_in_words(name: &str) -> String {
    if name.trim() == name { name.to_owned() } else { format!("{name:?}") }
}

/// An age: two units are as much as a person wants to know.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "an age in seconds")]
pub fn age_in_words(seconds: f64) -> String {
    match seconds.max(0.0) as u64 {
        0 if seconds <= 0.0 => "-".to_owned(),
        s @ 0..60 => format!("{s} s"),
        s @ 60..3_600 => format!("{} min {} s", s / 60, s % 60),
        s @ 3_600..86_400 => format!("{} h {} min", s / 3_600, s % 3_600 / 60),
        s => format!("{} d {} h", s / 86_400, s % 86_400 / 3_600),
    }
}

/// `1 message`, `2 messages`.
pub fn messages_in_words(n_messages: u64) -> String {
    format!("{n_messages} message{}", if n_messages == 1 { "" } else { "s" })
}

/// `1 message waits`, `2 messages wait`.
pub(crate) fn messages_wait_in_words(n_messages: u64) -> String {
    let wait = if n_messages == 1 { "waits" } else { "wait" };
    format!("{} {wait}", messages_in_words(n_messages))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_age_has_at_most_two_units() {
        for (seconds, text) in [
            (0.0, "-"),
            (0.4, "0 s"),
            (59.9, "59 s"),
            (60.0, "1 min 0 s"),
            (3_725.0, "1 h 2 min"),
            (90_000.0, "1 d 1 h"),
        ] {
            assert_eq!(age_in_words(seconds), text);
        }
    }
}
