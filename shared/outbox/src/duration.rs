//! Finds durations that people and the parser may read differently.

/// If a duration has two readings, says which:
/// `could mean 30 minutes (write 30min) or 30 months (write 30months)`.
pub fn ambiguous_duration(text: &str) -> Option<String> {
    humantime::parse_duration(text).ok()?;

    let text = text.trim();
    let (mut rest, mut unit_before) = (text, "");
    while let Some(unit_start) = rest.find(char::is_alphabetic) {
        let (number, after) = rest.split_at(unit_start);
        let number = number.trim();
        rest = after.trim_start_matches(char::is_alphabetic);
        let unit = &after[..after.len() - rest.len()];

        // The parser ignores spaces in a number.
        if let Some((first, last)) = number.split_once(char::is_whitespace) {
            return Some(format!(
                "could mean {first}{last}{unit} (remove the space) or {first} of another unit plus {last}{unit} (add that unit)"
            ));
        }

        if unit == "M" || (unit == "m" && ["y", "yr", "yrs"].contains(&unit_before)) {
            let before = &text[..text.len() - after.len()];
            return Some(format!(
                "could mean {number} minutes (write {before}min{rest}) or {number} months (write {before}months{rest})"
            ));
        }

        unit_before = unit;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_an_ambiguous_duration_gives_both_meanings() {
        for (text, readings) in [
            ("30M", ["30 minutes", "30 months"]),
            (" 30 M ", ["30 minutes", "30 months"]),
            ("1h30M", ["write 1h30min", "write 1h30months"]),
            ("500M 2s", ["500 minutes", "500 months"]),
            ("1y6m", ["6 minutes", "6 months"]),
            ("1 30m", ["130m", "1 of another unit plus 30m"]),
        ] {
            let error = ambiguous_duration(text).unwrap();
            assert!(readings.iter().all(|reading| error.contains(reading)), "{text}: {error}");
        }
    }

    #[test]
    fn a_clear_duration_or_another_text_is_not_ambiguous() {
        // Our programs send each other ages in the form "1year 6m".
        for text in ["30m", "30 min", "30months", "1h 30m", "1y6min", "1year 6m", "18:00 GMT", ""] {
            assert_eq!(ambiguous_duration(text), None, "{text}");
        }
    }
}
