//! The name of a large body in S3:
//! `MESSAGE_ID-ROW_ID-BYTES.OUTBOX.DESTINATION.GROUP.CORRELATION_ID`.
//!
//! The last four parts are short hashes, the *tags*. With them an erasure finds a body whose row is
//! gone, and a copied outbox never overwrites the original's bodies. Releases before 0.4 wrote no
//! tags.

use sha2::{Digest, Sha256};
use uuid::Uuid;
use uuid::fmt::Hyphenated;

use crate::message::Message;

/// What a body's name says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyName {
    /// The message id that it was sent with.
    pub message_id: Uuid,
    /// The id of its row.
    pub id: i64,
    /// They identify its outbox, destination, group and correlation id.
    pub tags: Option<BodyTags>,
}

/// The outbox's tag salts the other three, so the same group has another tag in each outbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyTags {
    outbox: u64,
    destination: u64,
    message_group: u64,
    correlation_id: u64,
}

/// The name is the same on every attempt. The row's id separates the copies of a message for
/// several destinations. The size separates the bodies that different settings made of one row,
/// because a pointer in a queue states its body's size.
pub(crate) fn body_name(outbox: Option<Uuid>, message: &Message, body_bytes: usize) -> String {
    let start = format!("{}-{}-{body_bytes}", message.message_id, message.id);
    let Some(outbox) = outbox.map(outbox_tag) else { return start };
    let texts = [
        Some(message.destination.as_str()),
        message.message_group.as_deref(),
        message.correlation_id.as_deref(),
    ];
    let [destination, group, correlation_id] =
        texts.map(|text| tag(outbox, text.unwrap_or_default().as_bytes()));
    format!("{start}.{outbox:016x}.{destination:016x}.{group:016x}.{correlation_id:016x}")
}

impl BodyName {
    /// Reads the end of a key. Returns `None` for an object that is not a body.
    pub fn of_key(key: &str) -> Option<Self> {
        let mut parts = key.rsplit('/').next()?.split('.');
        let (message_id, numbers) = parts.next()?.split_at_checked(Hyphenated::LENGTH)?;
        let (id, body_bytes) = numbers.strip_prefix('-')?.rsplit_once('-')?;
        body_bytes.parse::<u64>().ok()?;
        let tags: Option<Vec<_>> = parts.map(|part| u64::from_str_radix(part, 16).ok()).collect();
        let tags = match tags?[..] {
            [] => None,
            [outbox, destination, message_group, correlation_id] => {
                Some(BodyTags { outbox, destination, message_group, correlation_id })
            }
            _ => return None,
        };
        Some(Self { message_id: message_id.parse().ok()?, id: id.parse().ok()?, tags })
    }
}

impl BodyTags {
    /// Whether that outbox stored the body.
    pub fn is_of_outbox(&self, id: Uuid) -> bool {
        self.outbox == outbox_tag(id)
    }

    /// Whether it was stored for that destination.
    pub fn has_destination(&self, name: &str) -> bool {
        self.destination == tag(self.outbox, name.as_bytes())
    }

    /// Whether its message had that group.
    pub fn has_group(&self, group: &str) -> bool {
        self.message_group == tag(self.outbox, group.as_bytes())
    }

    /// Whether its message had that correlation id.
    pub fn has_correlation_id(&self, id: &str) -> bool {
        self.correlation_id == tag(self.outbox, id.as_bytes())
    }
}

fn outbox_tag(id: Uuid) -> u64 {
    tag(0, id.as_bytes())
}

fn tag(salt: u64, value: &[u8]) -> u64 {
    let hash = Sha256::new().chain_update(salt.to_be_bytes()).chain_update(value).finalize();
    u64::from_be_bytes(std::array::from_fn(|at| hash[at]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::tests::message;

    const OUTBOX: Uuid = Uuid::from_u128(1);

    #[test]
    fn a_bodys_name_identifies_its_message_and_outbox() {
        for id in [7, -7] {
            let message = Message { id, message_group: Some("ada".into()), ..message(7) };
            let read =
                |outbox| BodyName::of_key(&format!("a.b/{}", body_name(outbox, &message, 9)));
            assert_eq!(
                read(None),
                Some(BodyName { message_id: message.message_id, id, tags: None })
            );
            let tags = read(Some(OUTBOX)).unwrap().tags.unwrap();
            assert!(tags.is_of_outbox(OUTBOX) && !tags.is_of_outbox(Uuid::max()));
            assert!(tags.has_group("ada") && !tags.has_group("bob"));
            assert!(tags.has_destination(&message.destination) && !tags.has_correlation_id("ada"));
        }
    }

    /// If they changed, an erasure would miss the bodies that are already stored.
    #[test]
    fn the_tags_never_change() {
        assert_eq!(format!("{:016x}", tag(outbox_tag(OUTBOX), b"ada")), "86408f3bedebddf9");
    }

    #[test]
    fn an_unrelated_s3_key_does_not_parse_as_a_body_name() {
        for key in
            [String::new(), "é".repeat(40), format!("{OUTBOX}-1"), format!("{OUTBOX}-1-2.pdf")]
        {
            assert_eq!(BodyName::of_key(&key), None, "{key}");
        }
    }
}
