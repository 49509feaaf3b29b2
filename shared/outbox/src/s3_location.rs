//! A place in S3, for purged messages or for large bodies: a bucket, and a prefix for the keys.

use std::fmt;

use thiserror::Error;

/// A bucket of S3 and a prefix inside it, given as `s3://bucket/prefix`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Location {
    bucket: String,
    prefix: String,
}

/// An invalid S3 address.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "{given} is {problem}; allowed: s3://BUCKET or s3://BUCKET/PREFIX, for example \
     \"s3://my-bucket/outbox\""
)]
pub struct S3LocationError {
    given: String,
    problem: &'static str,
}

/// Leaves room for the object's name, because an S3 key has at most 1,024 bytes.
const MAX_PREFIX_BYTES: usize = 512;

impl S3Location {
    /// Reads `s3://bucket` or `s3://bucket/prefix`, with or without a slash at the end.
    ///
    /// # Errors
    /// [`S3LocationError`] says what is wrong and what is allowed. It shows the value only if that
    /// is an address.
    pub fn parse(given: &str) -> Result<Self, S3LocationError> {
        // Anything but a plain address may be a misplaced secret, or a URL with a login or a
        // signature.
        let is_shown = given.starts_with("s3://") && !given.contains(['@', '?']);
        let shown =
            || if is_shown { format!("{given:?}") } else { "the value (not shown)".to_owned() };
        let refuse = |problem| S3LocationError { given: shown(), problem };

        let address = given.strip_prefix("s3://").ok_or_else(|| refuse("not an s3:// address"))?;
        let (bucket, prefix) = address.split_once('/').unwrap_or((address, ""));
        let prefix = prefix.strip_suffix('/').unwrap_or(prefix);

        if !is_bucket(bucket) {
            return Err(refuse(
                "an address with an invalid bucket name (use 3 to 63 lower-case letters, digits, \
                 . and -)",
            ));
        }
        if prefix.len() > MAX_PREFIX_BYTES {
            return Err(refuse("an address with a prefix over 512 bytes"));
        }
        if !prefix.is_empty() && !prefix.split('/').all(is_segment) {
            return Err(refuse(
                "an address with an invalid prefix (use letters, digits and ! - _ . * = between \
                 slashes)",
            ));
        }

        Ok(Self { bucket: bucket.to_owned(), prefix: prefix.to_owned() })
    }

    /// The bucket's name.
    pub fn bucket(&self) -> &str {
        &self.bucket
    }

    /// The folder of that name under the prefix. The name must be valid in a prefix, as a source's
    /// is.
    #[must_use]
    pub fn folder(&self, name: &str) -> Self {
        Self { bucket: self.bucket.clone(), prefix: self.key(name) }
    }

    /// Whether the other place is this one, or a folder inside it.
    pub fn contains(&self, other: &Self) -> bool {
        self.bucket == other.bucket && other.key("").starts_with(&self.key(""))
    }

    /// The key of an object of that name under the prefix.
    pub fn key(&self, name: &str) -> String {
        if self.prefix.is_empty() { name.to_owned() } else { format!("{}/{name}", self.prefix) }
    }
}

/// What S3 allows for the name of a bucket made since 2018.
fn is_bucket(name: &str) -> bool {
    let is_outer = |b: &u8| b.is_ascii_lowercase() || b.is_ascii_digit();
    let is_inner = |b: u8| is_outer(&b) || b == b'.' || b == b'-';
    let ends = [name.as_bytes().first(), name.as_bytes().last()];
    (3..=63).contains(&name.len())
        && name.bytes().all(is_inner)
        && ends.into_iter().flatten().all(is_outer)
        && !name.contains("..")
}

/// Allows only characters that never need escaping, and refuses `.` and `..`.
fn is_segment(segment: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "!-_.*=".contains(c);
    !segment.is_empty() && segment.chars().all(is_plain) && !matches!(segment, "." | "..")
}

impl fmt::Display for S3Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { bucket, prefix } = self;
        let slash = if prefix.is_empty() { "" } else { "/" };
        write!(f, "s3://{bucket}{slash}{prefix}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_with_or_without_a_prefix_is_read() {
        for (given, bucket, key) in [
            ("s3://my-archive", "my-archive", "a"),
            ("s3://my-archive/", "my-archive", "a"),
            ("s3://my.archive.7/outbox", "my.archive.7", "outbox/a"),
            ("s3://my-archive/team=shop/outbox/", "my-archive", "team=shop/outbox/a"),
        ] {
            let location = S3Location::parse(given).unwrap();
            assert_eq!((location.bucket(), location.key("a").as_str()), (bucket, key));
            assert_eq!(location.to_string(), given.trim_end_matches('/'));
        }
    }

    #[test]
    fn an_invalid_location_is_refused_with_the_cause_and_an_example() {
        for (given, problem) in [
            ("s3://", "invalid bucket name"),
            ("s3://My-Archive/outbox", "invalid bucket name"),
            ("s3://-archive", "invalid bucket name"),
            ("s3://a..b", "invalid bucket name"),
            ("s3://my-archive//outbox", "invalid prefix"),
            ("s3://my-archive/out box", "invalid prefix"),
            ("s3://my-archive/../outbox", "invalid prefix"),
            ("s3://my-archive/outbox//", "invalid prefix"),
        ] {
            let error = S3Location::parse(given).unwrap_err().to_string();
            assert!(error.contains(problem) && error.contains(given), "{error}");
            assert!(error.contains("for example \"s3://my-bucket/outbox\""), "{error}");
        }
        let of_bytes = |n| S3Location::parse(&format!("s3://my-archive/{}", "p".repeat(n)));
        assert!(of_bytes(512).is_ok() && of_bytes(513).is_err());
    }

    #[test]
    fn a_value_that_may_hold_a_secret_is_not_shown() {
        for given in [
            "s3cret",
            "https://s3cret.s3.amazonaws.com",
            "s3://key:s3cret@my-archive/outbox",
            "s3://my-archive/outbox?sig=s3cret",
        ] {
            let error = S3Location::parse(given).unwrap_err().to_string();
            assert!(error.starts_with("the value (not shown)"), "{error}");
            assert!(!error.contains("s3cret"), "{error}");
        }
    }
}
