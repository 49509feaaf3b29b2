//! `docs/reference/codes.md`.

use anyhow::ensure;
use outbox_ops::meaning::{CLASSES, RUN_FAILURES, Row};

use crate::markdown::{self, code_list, table};

const SOURCE: &str = "shared/outbox-ops/src/meaning.rs";

const INTRO: &str = "# Error codes

Search this page for a message's `last_error_code`, a [failed run](#failed-runs)'s `error.type`, or [your application's SQLSTATE](#in-your-application). A `*` matches any ending.
A code's class decides whether the relay [retries the message](../guides/retries.md).
The findings of `outbox status` are in [Status and alarms](status.md).

AWS codes are stored without their namespace and without a final `Exception`. The column `last_error` keeps the first line of
the error text, with `...` in place of any payload or header value.";

const EXCEPTIONS: &str = "## Exceptions

- A code that is not listed is Transient. If it fails a whole request with HTTP 400, the messages are resent one by one.
  An attempt then counts only if another of those messages is accepted. The same goes for `http_400`.
- A Transient code is a DestinationFault if the whole request failed with HTTP 500 or above.
- A Permanent code is a DestinationFault if its text blames the target: `TopicArn`, `QueueUrl`, or the queue or topic type.";

const RUNS: &str = "## Failed runs

The code is `error.type` in the log and `errorType` in Lambda's response. Five-character codes are Postgres SQLSTATEs.
A relay can also fail with a [RelayFault](#relayfault) code, and a purge with an S3 code from its [archive](../operating/archive.md).";

const APPLICATIONS: &str = "## In your application

The outbox's SQL raises these SQLSTATEs, and each aborts your transaction. A consumer's log has [further codes](inbox.md#log-lines-and-error-codes).

|Code|Meaning|Action|
|---|---|---|
|`22023`|The message breaks a [limit](limits.md), or another argument is invalid.|Correct the call. A retry won't help.|
|`23502`, `23514`|A plain `INSERT` breaks a limit.|Correct the row.|
|`OB002`|The `message_id` already names a message of another type.|[Give each event its own id](../guides/producers.md#idempotent-enqueue).|
|`OB003`|The schema was renamed or copied.|[Migrate it](schema.md#renaming-or-copying-the-schema).|
|`OB004`|A handler calls `receive`, which its inbox has done already.|Remove that call.|
|`40001`, `40P01`|The transaction conflicts with another one.|Repeat the whole transaction.|
|`42501`|The login lacks its role, or `USAGE` on the schema.|Run `outbox doctor` with that login.|
|`55006`|After an enqueue with a group, the transaction truncates, alters, indexes or drops `outbox.message`.|Run `SET CONSTRAINTS ALL IMMEDIATE` first, or use `DELETE`.|
|`25006`|The transaction became read-only after an enqueue, and needs [new ids](commit-order.md#new-ids-at-the-commit).|Remove `SET TRANSACTION READ ONLY`.|";

/// Only release 0.1.0 gave messages a code of this class, so the upgrade notes explain it.
const RETIRED: &str = "Unknown destination";

pub(crate) fn page() -> anyhow::Result<String> {
    check_classes()?;
    let mut blocks = vec![INTRO.to_owned()];
    for class in CLASSES.iter().filter(|class| class.name != RETIRED) {
        blocks.extend([format!("## {}", class.name), class.handling.to_owned(), codes(class.rows)]);
    }
    blocks.extend([EXCEPTIONS.to_owned(), RUNS.to_owned(), codes(RUN_FAILURES)]);
    blocks.push(APPLICATIONS.to_owned());
    Ok(markdown::page(SOURCE, &blocks))
}

/// Every code of SQS and SNS must be explained under the class that the relay gives it.
fn check_classes() -> anyhow::Result<()> {
    for (class, codes) in outbox_publish::CODES {
        let is_relay_fault = *codes == outbox::RELAY_FAULT_CODES;
        let name = if is_relay_fault { "RelayFault".to_owned() } else { format!("{class:?}") };
        let rows = CLASSES.iter().filter(|class| class.name == name).flat_map(|class| class.rows);
        let explained: Vec<&str> = rows.flat_map(|row| row.codes.split(' ')).collect();
        for code in *codes {
            ensure!(explained.contains(code), "add {code} to the class {name} in {SOURCE}");
        }
    }
    Ok(())
}

fn codes(rows: &[Row]) -> String {
    let cells = |row: &Row| {
        [
            code_list(row.codes.split(' ')),
            sentence(row.meaning),
            sentence(&row.next_step().to_string()),
        ]
    };
    table(["Code", "Meaning", "Action"], rows.iter().map(cells))
}

fn sentence(text: &str) -> String {
    let text = text.split(' ').map(linked).collect::<Vec<_>>().join(" ");
    let (first, rest) = text.split_at(text.ceil_char_boundary(1));
    format!("{}{rest}.", first.to_uppercase())
}

/// The programs print a page's path from the repository's root. Here, it becomes a link.
fn linked(word: &str) -> String {
    let path = word.trim_matches(['(', ')', ',', ';', '.']);
    match path.strip_prefix("docs/") {
        Some(page) => word.replace(path, &format!("[{path}](../{page})")),
        None => word.to_owned(),
    }
}
