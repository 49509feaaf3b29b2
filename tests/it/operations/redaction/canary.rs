//! Canaries, which are easily recognised fake secrets, and the search for them in a program's
//! output.

use std::fmt::{Display, Write};

/// Used as the database password.
pub(super) const PASSWORD: &str = "pAsSwOrDcAnArY7";
/// Stored in a Secrets Manager secret.
pub(super) const SECRET: &str = "sEcReTcAnArY7";
/// `AWS_SECRET_ACCESS_KEY`.
pub(super) const ACCESS_KEY: &str = "aCcEsSkEyCaNaRy7";
/// `AWS_SESSION_TOKEN`, which is also part of each IAM authentication token.
pub(super) const TOKEN: &str = "tOkEnCaNaRy7";
/// In payloads.
pub(super) const PAYLOAD: &str = "pAyLoAdCaNaRy7";
/// In header values.
pub(super) const HEADER: &str = "hEaDeRcAnArY7";

/// Escaping for JSON, XML or a URL leaves these letters and digits as they are; base64 does not.
const ALL: [&str; 6] = [PASSWORD, SECRET, ACCESS_KEY, TOKEN, PAYLOAD, HEADER];

/// Collected output, as pairs of its origin and its text.
#[derive(Default)]
pub(super) struct Outputs(Vec<(String, String)>);

impl Outputs {
    pub(super) fn add(&mut self, origin: impl Display, output: impl Display) {
        self.0.push((origin.to_string(), output.to_string()));
    }

    /// All output as one text, to check that an expected error occurred.
    pub(super) fn text(&self) -> String {
        self.0.iter().map(|(_, output)| output.as_str()).collect::<Vec<_>>().join("\n")
    }

    /// Fails if any output contains a canary, plain or encoded.
    pub(super) fn assert_clean(&self) {
        assert!(!self.0.is_empty(), "no output was collected");
        for (origin, output) in &self.0 {
            if let Some(canary) = leak(output) {
                panic!("{canary} leaked in {origin}: {output}");
            }
        }
    }
}

/// The first canary that the text contains, whether plain, in base64 or in hexadecimal.
fn leak(text: &str) -> Option<&'static str> {
    ALL.into_iter().find(|canary| {
        text.contains(canary)
            || text.to_lowercase().contains(&in_hexadecimal(canary))
            || (0..3).any(|offset| text.contains(&in_base64(canary, offset)))
    })
}

fn in_hexadecimal(text: &str) -> String {
    text.bytes().fold(String::new(), |mut digits, byte| {
        write!(digits, "{byte:02x}").unwrap();
        digits
    })
}

/// The base64 digits that always encode `text` when it starts `offset` bytes after a multiple of
/// three.
fn in_base64(text: &str, offset: usize) -> String {
    const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let bits = text.bytes().flat_map(|byte| (0..8).rev().map(move |n| byte >> n & 1));
    // Skip the digits that also depend on the surrounding bytes.
    let bits: Vec<u8> = bits.skip([0, 4, 2][offset]).collect();
    let digits =
        bits.as_chunks::<6>().0.iter().map(|six| six.iter().fold(0, |digit, bit| digit << 1 | bit));
    digits.map(|digit| char::from(DIGITS[usize::from(digit)])).collect()
}

#[test]
fn a_canary_is_found_in_plain_text_base64_and_hexadecimal() {
    // Encoded independently, for example with `printf 'xx%s!' tOkEnCaNaRy7 | base64`.
    for text in
        ["a tOkEnCaNaRy7!", "dE9rRW5DYU5hUnk3IQ==", "eHRPa0VuQ2FOYVJ5NyE=", "eHh0T2tFbkNhTmFSeTch"]
    {
        assert_eq!(leak(text), Some(TOKEN), "{text}");
    }
    assert_eq!(leak("\\x744F6b456e43614e61527937"), Some(TOKEN));
    assert_eq!(leak("tokencanary7 and other harmless text"), None);
}
