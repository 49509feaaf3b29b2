//! `outbox enqueue` with files as editors and other programs save them.

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use outbox_tests::Database;

use super::{ended, file_of, payloads, start};

const LINE: &str = r#"{"destination":"orders","message_type":"t","payload":"Zürich 🦀"}"#;

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

#[tokio::test]
async fn a_file_reads_the_same_with_a_byte_order_mark_in_utf_16_or_gzipped() {
    let db = Database::fresh().await;
    let marked = format!("\u{feff}{LINE}\r\n{LINE}");
    for saved in [
        marked.clone().into_bytes(),
        utf_16(&marked, u16::to_le_bytes),
        utf_16(&marked, u16::to_be_bytes),
    ] {
        let (first, rest) = saved.split_at(9);
        for file in [gzip(&saved), [gzip(first), gzip(rest)].concat(), saved.clone()] {
            db.run("DELETE FROM outbox.message").await;
            let (code, _, output) = ended(start(&db.url(), file_of(&file), &[])).await;
            assert_eq!(code, Some(0), "{output}");
            assert_eq!(payloads(&db).await, ["Zürich 🦀"; 2]);
        }
    }
}

#[tokio::test]
async fn a_file_in_another_encoding_or_a_damaged_one_is_refused_with_the_cause() {
    let db = Database::fresh().await;
    let latin_1: Vec<u8> = LINE.chars().filter_map(|it| u8::try_from(it).ok()).collect();
    let gzipped = gzip(LINE.as_bytes());
    let without_checksum = &gzipped[..gzipped.len() - 8];
    for (file, cause) in [
        ([b"\xef\xbb\xbf", &latin_1[..]].concat(), "not UTF-8"),
        (latin_1, "not UTF-8"),
        (utf_16(LINE, u16::to_le_bytes), "UTF-16 with a byte order mark"),
        (b"\xfd7zXZ\0".to_vec(), "only gzip"),
        (gzipped[..30].to_vec(), "gzipped file is cut off"),
        ([without_checksum, &[0; 8]].concat(), "damaged"),
    ] {
        let (code, _, output) = ended(start(&db.url(), file_of(&file), &[])).await;
        assert!(code == Some(1) && output.contains(cause), "{cause}: {output}");
    }
    assert_eq!(db.count("pending").await, 0);
}
