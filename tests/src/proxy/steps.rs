//! Which steps begin in the bytes that a program sends: a statement, a transaction, a connection, a request.

/// The first line of each statement is `-- "SCHEMA".NAME`.
const STATEMENT: &[u8] = b"-- \"";

/// The steps that begin in these bytes, in their order. A step whose text is cut in two by the network is missed.
pub(super) fn begun_in(bytes: &[u8]) -> Vec<String> {
    let mut found: Vec<(usize, String)> = Vec::new();
    // A connection's first message: its length, then version 3.0 of the protocol.
    if bytes.get(4..8) == Some(&[0, 3, 0, 0]) {
        found.push((0, "connect".to_owned()));
    }
    for at in places(bytes, STATEMENT) {
        let rest = &bytes[at + STATEMENT.len()..];
        let schema = rest.iter().take_while(|&&byte| byte != b'"').count();
        let Some(rest) = rest[schema..].strip_prefix(b"\".") else { continue };
        let is_of_name = |byte: &&u8| byte.is_ascii_lowercase() || **byte == b'_';
        let name = &rest[..rest.iter().take_while(is_of_name).count()];
        found.push((at, String::from_utf8_lossy(name).into_owned()));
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

fn places(bytes: &[u8], text: &[u8]) -> Vec<usize> {
    let windows = bytes.windows(text.len()).enumerate();
    windows.filter(|(_, window)| *window == text).map(|(at, _)| at).collect()
}

#[cfg(test)]
mod tests {
    use super::begun_in;

    #[test]
    fn steps_are_known_by_their_texts_in_order() {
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
