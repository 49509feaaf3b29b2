//! A replay goes on from its saved plan, whichever release has written it, or is refused.

use outbox_tests::{Database, eventually};
use serde_json::json;

use super::{query, refusal};

#[tokio::test]
async fn a_saved_replay_ends_at_its_last_id_under_either_name_and_an_unknown_filter_is_refused() {
    for (name, last_id) in [("end_id", 2), ("last_id", 1)] {
        let db = Database::fresh().await;
        let store = db.store();
        db.pending(3).await;
        db.run("UPDATE outbox.message SET dispatched_at = now() - interval '1 minute'").await;
        let start = json!({"command": "replay", "sent_since": "1h", "ids": "same", "reason": "r"});
        let step = json!({"command": "continue_replay", "id": query(&store, start).await["id"]});
        let end = json!({name: last_id});
        db.run(&format!("UPDATE outbox.replay SET plan = (plan - 'last_id') || '{end}'")).await;

        let ended = eventually("the replay's end", || async {
            Some(query(&store, step.clone()).await).filter(|it| it["state"] == "finished")
        });
        assert_eq!(ended.await["replayed"], last_id, "{name}");

        db.run("UPDATE outbox.replay SET plan = jsonb_set(plan, '{selection, colour}', '1')").await;
        let problem = refusal(&store, step).await;
        assert!(problem.contains("this release can't read"), "{problem}");
    }
}
