//! Who is admitted to an outbox, in words: for `outbox migrate` and `doctor`.

use outbox_runtime::advice::name_in_sql;
use outbox_store::Admission;

/// Names everyone who is admitted, and the statement that changes the list.
pub fn in_words(admission: &Admission) -> String {
    let schema = name_in_sql(&admission.schema);
    let admit = format!("`GRANT USAGE ON SCHEMA {schema} TO the_login`");
    if admission.admitted.is_empty() {
        return format!(
            "the outbox admits only its owners. Any other login needs its role, and {admit}"
        );
    }
    let list = format!("the outbox admits its owners, and {}", admission.admitted.join(", "));
    let revoke = |from: &str| format!("`REVOKE USAGE ON SCHEMA {schema} FROM {from}`");
    match admission.shared().join(", ").as_str() {
        "" => format!("{list}. To remove another team's login, run {}", revoke("the_login")),
        // The application needs this schema, so revoking its USAGE would do harm.
        _ if schema == "public" => format!(
            "{list}. So other teams on this server can use it too, until it has a schema of its own"
        ),
        shared => format!(
            "{list}. So other teams on this server can use it too. Admit each of your logins with \
             {admit}, and then run {}",
            revoke(shared)
        ),
    }
}
