//! Recognizes the steps in the bytes that a program sends: statements, transactions, connections
//! and requests.

use std::collections::HashMap;

/// The first line of each statement is `-- "SCHEMA".NAME`.
const STATEMENT: &[u8] = b"-- \"";

/// The prepared statements of one connection. Such a step begins at Bind, not at Parse.
#[derive(Default)]
pub(super) struct Prepared(HashMap<Vec<u8>, String>);

impl Prepared {
    pub(super) fn learn(&mut self, bytes: &[u8]) {
        for (_, name, text) in messages(bytes, b'P').filter(|(_, name, _)| !name.is_empty()) {
            self.0.extend(step_of(text).map(|step| (name.to_vec(), step)));
        }
    }
}

/// The offset and the first two strings of each Postgres protocol message of type `kind`.
fn messages(bytes: &[u8], kind: u8) -> impl Iterator<Item = (usize, &[u8], &[u8])> {
    let next = |&at: &usize| {
        let length = u32::from_be_bytes(*bytes.get(at + 1..)?.first_chunk()?);
        Some(at + 1 + length as usize)
    };
    let places = std::iter::successors(Some(0), next);
    places.filter(move |&at| bytes.get(at) == Some(&kind)).filter_map(|at| {
        let mut texts = bytes.get(at + 5..)?.split(|&byte| byte == 0);
        Some((at, texts.next()?, texts.next()?))
    })
}

fn step_of(statement: &[u8]) -> Option<String> {
    let rest = statement.strip_prefix(STATEMENT)?;
    let schema = rest.iter().take_while(|&&byte| byte != b'"').count();
    let rest = rest[schema..].strip_prefix(b"\".")?;
    let name = rest.iter().take_while(|&&byte| byte.is_ascii_lowercase() || byte == b'_');
    Some(name.map(|&byte| char::from(byte)).collect())
}

/// The steps that begin in these bytes, in order. A step that is split between two reads is missed.
pub(super) fn begun_in(bytes: &[u8], prepared: &Prepared) -> Vec<String> {
    let mut found: Vec<(usize, String)> = Vec::new();
    if is_start(bytes) {
        found.push((0, "connect".to_owned()));
    }
    let named = messages(bytes, b'P').filter(|(_, name, _)| !name.is_empty());
    let only_prepared: Vec<_> = named.map(|(at, name, _)| at + 5 + name.len() + 1).collect();
    for at in places(bytes, STATEMENT).into_iter().filter(|at| !only_prepared.contains(at)) {
        found.extend(step_of(&bytes[at..]).map(|step| (at, step)));
    }
    for (at, _, name) in messages(bytes, b'B') {
        found.extend(prepared.0.get(name).map(|step| (at, step.clone())));
    }
    for (text, step) in [
        (&b"BEGIN"[..], "begin"),
        (b"COMMIT\0", "commit"),
        (b"ROLLBACK\0", "rollback"),
        (b"AmazonSQS.SendMessageBatch", "publish"),
        (b"Action=PublishBatch", "publish"),
        (b"PUT /", "put_body"),
    ] {
        found.extend(places(bytes, text).into_iter().map(|at| (at, step.to_owned())));
    }
    found.sort_by_key(|(at, _)| *at);
    found.into_iter().map(|(_, step)| step).collect()
}

/// Whether this is a connection's first message: its length, then version 3.0 of the protocol.
pub(super) fn is_start(bytes: &[u8]) -> bool {
    bytes.get(4..8) == Some(&[0, 3, 0, 0])
}

pub(super) fn places(bytes: &[u8], text: &[u8]) -> Vec<usize> {
    let windows = bytes.windows(text.len()).enumerate();
    windows.filter(|(_, window)| *window == text).map(|(at, _)| at).collect()
}

#[cfg(test)]
mod tests {
    use super::Prepared;

    fn begun_in(bytes: &[u8]) -> Vec<String> {
        super::begun_in(bytes, &Prepared::default())
    }

    #[test]
    fn a_prepared_statement_counts_as_a_step_at_the_bind_message_and_not_at_parse() {
        let parse = b"P\0\0\0\x1bs1\0-- \"outbox\".claim\0\0\0";
        let mut prepared = Prepared::default();
        prepared.learn(parse);
        assert!(super::begun_in(parse, &prepared).is_empty());
        assert_eq!(super::begun_in(b"S\0\0\0\x04B\0\0\0\x08\0s1\0", &prepared), ["claim"]);
    }

    #[test]
    fn steps_are_recognized_by_their_text_in_order() {
        let bytes =
            b"Q\0\0\0\x09BEGIN\0P\0\0\0\x09\0-- \"outbox\".claim_groups\nWITH Q\0\0\0\x0bCOMMIT\0";
        assert_eq!(begun_in(bytes), ["begin", "claim_groups", "commit"]);
        assert_eq!(begun_in(b"\0\0\0\x20\0\x03\0\0user"), ["connect"]);
        let sqs = b"POST / HTTP/1.1\r\nx-amz-target: AmazonSQS.SendMessageBatch\r\n";
        assert_eq!(begun_in(sqs), ["publish"]);
        assert_eq!(begun_in(b"Action=PublishBatch&Version=2010-03-31"), ["publish"]);
        assert_eq!(begun_in(b"PUT /my-bucket/outbox/1 HTTP/1.1\r\n"), ["put_body"]);
        assert_eq!(begun_in(b"-- \"tenant_1\".claim\n"), ["claim"]);
        assert!(begun_in(b"-- \"outbo").is_empty());
    }
}
