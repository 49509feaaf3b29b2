//! The commands that the admin function suggests in its replies to `doctor` and `status`. A caller
//! such as `outbox verify` sets `suggest_via` in the request to choose their `--via` option.
//!
//! A *source* is one of many outboxes that a relay serves.

use std::time::Duration;

use outbox_tests::LambdaAnswer::Run;
use serde_json::json;

use super::admin;
use crate::function::sources::{QUERY, tenants};

#[tokio::test]
async fn suggested_commands_use_the_via_and_source_options_of_the_request() {
    let db = tenants(&[]).await;
    db.run("INSERT INTO public.tenant VALUES ('a', 'a'), ('b', 'b')").await;
    let (function, _lambda) = admin(&db.url(), &[("OUTBOX_SOURCES", QUERY)], &[Run]).await;
    // `doctor` reports the missing outbox as a finding, and `status` as an error.
    for command in ["doctor", "status"] {
        for (source, via, suggested) in [
            ("a", Some("shop-admin"), "`outbox --via shop-admin --source a migrate`"),
            ("b", None, "`outbox --source b migrate`"),
        ] {
            let event =
                json!({"command": command, "source": source, "via": true, "suggest_via": via});
            let reply = function.invoke(&event, Duration::from_mins(1)).await.unwrap();
            assert!(reply.to_string().contains(suggested), "{reply}");
        }
    }
}
