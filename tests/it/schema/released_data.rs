//! The rows, archives and large bodies of each release can be replayed and completely erased after
//! an upgrade.
//!
//! The tests write this data as those releases did. Don't update it when a format changes.
//!
//! A *source* is one of many outboxes that a relay serves.

use outbox_tests::bucket::gzipped;
use outbox_tests::{Bucket, Database, Process, Queue};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use crate::cli::command;
use crate::schema::upgrade::{at_version, dump};

/// The ids from 1 to 6 belong to ada and bob in turn. The first two are archived, the next two
/// dispatched, and the last two dead.
const IDS: std::ops::RangeInclusive<u8> = 1..=6;

const HEADERS: &str = r#"{"weight": 1.50}"#;
const TRACEPARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

/// Since this version, an outbox records its S3 locations, and an archive line may have the
/// payload's size.
const THIRD_RELEASE: usize = 19;

/// Since this version, an outbox has an id, which marks its objects in S3.
const FOURTH_RELEASE: usize = 20;
const OUTBOX_ID: Uuid = Uuid::from_u128(77);

/// The releases 0.8.0 to 0.11.0 share this version and its formats. Its data is written as their
/// deployed relay and purge leave it, with confirmed locations and the purge's settings.
const EIGHTH_RELEASE: usize = 24;

#[tokio::test]
async fn the_data_of_the_first_release_can_be_replayed_and_erased() {
    assert_replays_and_erases(8, None).await;
}

#[tokio::test]
async fn the_data_of_the_second_release_can_be_replayed_and_erased() {
    assert_replays_and_erases(15, None).await;
}

#[tokio::test]
async fn the_data_of_the_third_release_can_be_replayed_and_erased() {
    assert_replays_and_erases(THIRD_RELEASE, None).await;
}

#[tokio::test]
async fn the_data_of_a_source_of_the_third_release_can_be_replayed_and_erased() {
    assert_replays_and_erases(THIRD_RELEASE, Some("acme")).await;
}

#[tokio::test]
async fn the_data_of_the_fourth_release_can_be_replayed_and_erased() {
    assert_replays_and_erases(FOURTH_RELEASE, None).await;
}

#[tokio::test]
async fn the_data_of_the_fifth_release_can_be_replayed_and_erased() {
    assert_replays_and_erases(21, None).await;
}

#[tokio::test]
async fn the_data_of_the_sixth_release_can_be_replayed_and_erased() {
    assert_replays_and_erases(22, None).await;
}

#[tokio::test]
async fn the_data_of_the_seventh_release_can_be_replayed_and_erased() {
    assert_replays_and_erases(23, None).await;
}

#[tokio::test]
async fn the_data_of_the_eighth_to_the_eleventh_release_can_be_replayed_and_erased() {
    assert_replays_and_erases(EIGHTH_RELEASE, None).await;
}

#[tokio::test]
async fn the_data_of_the_twelfth_release_can_be_replayed_and_erased() {
    assert_replays_and_erases(25, None).await;
}

async fn assert_replays_and_erases(version: usize, source: Option<&'static str>) {
    let (db, bucket) = tokio::join!(at_version(version), Bucket::versioned());
    let released = Released { version, source, db, bucket };
    released.write_rows().await;
    if version >= FOURTH_RELEASE {
        released.write_identity().await;
    }
    if version >= EIGHTH_RELEASE {
        released.confirm_locations().await;
    }
    released.write_objects().await;
    let Released { db, bucket, .. } = &released;
    let root = format!("s3://{}", bucket.name());
    released.outbox("migrate").await;

    let replay = "replay --destination orders --ids same --yes --reason bug";
    released.outbox(&format!("{replay} --archive {root}/archive")).await;
    released.outbox(replay).await;
    let copies = "SELECT json_agg(json_build_array(sent_as, message_group, payload, headers::text, traceparent) ORDER BY id)::text
                  FROM outbox.message WHERE replay_id IS NOT NULL";
    let copies: Value = serde_json::from_str(&db.value::<String>(copies).await).unwrap();
    let original = |id| json!([message_id(id), group(id), payload(id), HEADERS, TRACEPARENT]);
    assert_eq!(copies, (1..=4).map(original).collect::<Value>());
    db.run("UPDATE outbox.message SET dispatched_at = now() WHERE replay_id IS NOT NULL").await;

    let mut places = format!("--archive {root}/archive --bodies {root}/bodies");
    if version >= EIGHTH_RELEASE {
        places.clear(); // `erase` uses confirmed locations without the flags.
    } else if version >= THIRD_RELEASE {
        // `erase` finds the recorded locations. No relay or purge has confirmed them, so it asks
        // for the flags.
        let output = released.outbox_exits("erase --group ada --dry-run", 1).await;
        for place in ["archive", "bodies"] {
            assert!(output.contains(&format!("add --{place} {root}/{place}")), "{output}");
        }
    }
    // Each customer has three bodies and a line in the archive.
    for (erased, expected) in [("ada", [(false, 0), (true, 4)]), ("bob", [(false, 0); 2])] {
        released.outbox(&format!("erase --group {erased} --yes --reason request {places}")).await;
        let statistics = "SELECT coalesce(string_agg(s::text, ' '), '') FROM pg_stats AS s WHERE schemaname = 'outbox'";
        let in_database = dump(db, &[]).await + &db.value::<String>(statistics).await;
        let versions = bucket.versions().await;
        let find = |text: &str| {
            (
                in_database.contains(text),
                versions.iter().filter(|it| it.text.contains(text)).count(),
            )
        };
        assert_eq!(["ada@example.com", "bob@example.com"].map(find), expected);
    }
}

fn message_id(id: u8) -> Uuid {
    Uuid::from_u128(id.into())
}

fn group(id: u8) -> &'static str {
    ["bob", "ada"][usize::from(id % 2)]
}

fn payload(id: u8) -> String {
    format!("Grüße\\{id}\n{}@example.com {}", group(id), "x".repeat(300))
}

/// The end of a body's key: hashes of its outbox, destination, group and correlation id.
fn tags(id: u8) -> String {
    let tag = |salt: u64, value: &[u8]| {
        let hash = Sha256::new().chain_update(salt.to_be_bytes()).chain_update(value).finalize();
        u64::from_be_bytes(hash[..8].try_into().unwrap())
    };
    let outbox = tag(0, OUTBOX_ID.as_bytes());
    let [destination, group, none] = ["orders", group(id), ""].map(|it| tag(outbox, it.as_bytes()));
    format!(".{outbox:016x}.{destination:016x}.{group:016x}.{none:016x}")
}

struct Released {
    version: usize,
    source: Option<&'static str>,
    db: Database,
    bucket: Bucket,
}

impl Released {
    fn folder(&self, place: &str) -> String {
        self.source.map_or_else(|| place.to_owned(), |name| format!("{place}/{name}"))
    }

    async fn write_rows(&self) {
        for id in IDS {
            let (payload, group, message_id) = (payload(id), group(id), message_id(id));
            let enqueue = format!(
                "SELECT outbox.enqueue('orders', 't', '{payload}', '{group}', '{message_id}', '{HEADERS}', traceparent => '{TRACEPARENT}')"
            );
            self.db.run(&enqueue).await;
        }
        let history = "UPDATE outbox.message SET dispatched_at = now() WHERE id <= 4;
                       UPDATE outbox.message SET dead_at = now(), dead_reason = 'refused' WHERE id > 4;
                       ANALYZE outbox.message;
                       DELETE FROM outbox.message WHERE id <= 2";
        self.db.run(history).await;

        let address = |place| format!("s3://{}/{}", self.bucket.name(), self.folder(place));
        let mut report =
            json!({"purged": 2, "archived": 2, "objects": 1, "drained": true, "duration_ms": 9});
        if self.version >= EIGHTH_RELEASE {
            report["deployed"] = json!(true);
        }
        if self.version >= THIRD_RELEASE {
            report["archive"] = json!(address("archive"));
            let bodies = address("bodies");
            self.db.run(&format!("INSERT INTO outbox.destination (name, claim_check) VALUES ('orders', '{bodies}')")).await;
        }
        self.db
            .run(&format!("SELECT outbox.record_run('purge', 'host', 9, NULL, '{report}')"))
            .await;
    }

    async fn write_identity(&self) {
        let record = format!(
            "SELECT outbox.record_identity(NULL, NULL, '{OUTBOX_ID}', NULL, 'localhost:' || live_port, live_database_oid,
                                           'outbox', live_table_oid, 0, '{{}}', '{{}}', '{{}}', '{{}}')
             FROM outbox.identity_state"
        );
        assert!(self.db.value::<bool>(&record).await);
    }

    async fn confirm_locations(&self) {
        let root = format!("s3://{}", self.bucket.name());
        let purge = json!({"outbox": OUTBOX_ID, "retention_seconds": 604_800, "archive": format!("{root}/archive"), "source": null});
        let record = format!(
            "SELECT outbox.record_place('archive', '{root}/archive');
             SELECT outbox.record_place('bodies', '{root}/bodies');
             SELECT outbox.record_purge('{purge}')"
        );
        self.db.run(&record).await;
    }

    async fn write_objects(&self) {
        let if_marked = |mark| if self.version >= FOURTH_RELEASE { mark } else { String::new() };
        for id in IDS {
            let tags = if_marked(tags(id));
            let key = format!(
                "{}/{}-{id}-{}{tags}",
                self.folder("bodies"),
                message_id(id),
                payload(id).len()
            );
            self.bucket.put(&key, payload(id).into()).await;
        }
        let key = format!(
            "{}/dispatched/2026/01/01/1-2-6f1c9f0e0b1f4c55{}.ndjson.gz",
            self.folder("archive"),
            if_marked(format!(".{}", OUTBOX_ID.simple()))
        );
        self.bucket.put(&key, gzipped(&format!("{}\n{}\n", self.line(1), self.line(2)))).await;
    }

    fn line(&self, id: u8) -> String {
        let mut line = json!({
            "id": id, "message_id": message_id(id), "destination": "orders", "message_group": group(id), "message_type": "t",
            "content_type": "application/json", "correlation_id": null, "traceparent": TRACEPARENT, "tracestate": null,
            "headers": "HEADERS", "payload": payload(id), "created_at": "2026-01-01T10:00:00.123456Z",
            "dispatched_at": "2026-01-01T10:00:01Z", "broker_message_id": "b", "attempts": 1,
        });
        if self.version >= THIRD_RELEASE {
            line["payload_bytes"] = json!(payload(id).len());
        }
        line.to_string().replace("\"HEADERS\"", HEADERS) // Keeps the number's digits.
    }

    async fn outbox(&self, args: &str) {
        self.outbox_exits(args, 0).await;
    }

    async fn outbox_exits(&self, args: &str, code: i32) -> String {
        let mut command = command(&self.db.url(), &args.split_whitespace().collect::<Vec<_>>());
        command.env("AWS_ENDPOINT_URL", Queue::endpoint_url());
        if let Some(name) = self.source {
            let sources = json!([{"name": name, "schema": "outbox"}]);
            command.env("OUTBOX_SOURCES", sources.to_string()).env("OUTBOX_SOURCE", name);
        }
        let ended = Process::start(command).ended().await;
        assert_eq!(ended.code, Some(code), "{args}: {}", ended.output);
        ended.stdout
    }
}
