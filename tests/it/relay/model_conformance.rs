//! Runs random histories of `tests/model` against a real database. The store must match the model
//! after each step, so that the model checker's results apply to the real SQL.

use std::collections::HashMap;
use std::time::Duration;

use fastrand::Rng;
use outbox::{ClaimToken, Mark};
use outbox_model::{Faults, Message, Outbox, Seen, Step, World};
use outbox_store::{Candidates, GroupQuota, Marks, Store, Terms, Wanted};
use outbox_tests::Database;
use uuid::Uuid;

use crate::operations::redrive::{apply, redrive, with_ids};
use crate::relay::claim::{ids, quota};

const N_HISTORIES: u64 = 63;
const FAULTS: Faults = Faults {
    crashes: 2,
    stalls: 2,
    lost_answers: 2,
    refusals: 3,
    ends: 1,
    lost_marks: 2,
    redrives: 1,
    agings: 0,
};
const AGING: Faults = Faults { agings: 2, ..FAULTS };
const MAX_AGE: Duration = Duration::from_hours(24);
const A: Message = Message::of_group(1);
const B: Message = Message::of_group(2);
const POISON: Message = A.poisonous();
const ALONE: Message = Message::ALONE;
const OUTBOXES: [Outbox; 9] = [
    Outbox { faults: FAULTS, ..Outbox::of(&[A, A, A]) },
    Outbox { faults: FAULTS, batch_size: 3, n_relays: 3, ..Outbox::of(&[A, B, A]) },
    Outbox { faults: FAULTS, ..Outbox::of(&[POISON, A, A]) },
    Outbox { faults: FAULTS, holds_group: true, ..Outbox::of(&[A, POISON, A]) },
    Outbox { faults: FAULTS, ..Outbox::of(&[ALONE, A, ALONE.poisonous()]) },
    Outbox { faults: FAULTS, missing: Some(1), ..Outbox::of(&[A, B, A]) },
    Outbox { faults: AGING, holds_group: true, batch_size: 3, ..Outbox::of(&[A, A, A]) },
    Outbox { faults: AGING, ..Outbox::of(&[A, ALONE, A]) },
    Outbox { faults: AGING, holds_group: true, ..Outbox::of(&[POISON, POISON, A]) },
];

/// A model and a database that must stay in the same state.
struct Pair<'a> {
    outbox: Outbox,
    world: World,
    db: &'a Database,
    store: &'a Store,
    /// The token of each relay's last claim.
    tokens: HashMap<usize, ClaimToken>,
}

fn row_id(place: usize) -> i64 {
    i64::try_from(place).unwrap() + 1
}

fn group_name(message: Message) -> Option<String> {
    message.group.map(|group| format!("g{group}"))
}

/// Each ungrouped message has its own destination, so that a claim can select exactly that message.
fn destination(place: usize, message: Message) -> String {
    message.group.map_or_else(|| format!("alone {place}"), |_| "orders".to_owned())
}

impl Pair<'_> {
    async fn step(&mut self, step: Step) {
        let next = self.outbox.after(&self.world, step);
        match step {
            Step::Commit(place) => self.insert(place).await,
            Step::Claim(relay, mask) => self.claim(relay, mask).await,
            Step::Mark(relay) | Step::MarkUnconfirmed(relay) => self.mark(relay).await,
            Step::Stall(_) | Step::Expire(_) => self.expire(&next).await,
            Step::Due(place) => self.set(place, "available_at = now() - interval '1 second'").await,
            Step::Redrive(place) => {
                let selection = with_ids(&[row_id(place)]);
                apply(self.store, &redrive(selection)).await.unwrap();
            }
            Step::Age(place) => self.age(place).await,
            // An unused token reaches the same rows as the scan for expired messages.
            Step::ExpiryScan(place) => {
                self.check_ages(ClaimToken::new(Uuid::nil()), &[place]).await;
            }
            Step::CheckAges(relay) => {
                self.check_ages(self.tokens[&relay], &self.world.too_old_at_claim(relay)).await;
            }
            Step::EndHolds => _ = self.store.end_holds("orders", MAX_AGE, "").await.unwrap(),
            // These steps don't touch the database.
            Step::RollBack(_)
            | Step::Send(..)
            | Step::Accept(..)
            | Step::RefusePermanently(..)
            | Step::RefuseEntry(..)
            | Step::RefuseRequest(..)
            | Step::TimeOut(..)
            | Step::AcceptLate(_)
            | Step::End(_)
            | Step::Crash(_) => {}
        }
        self.world = next;
    }

    async fn insert(&self, place: usize) {
        let message = self.outbox.messages[place];
        let sql =
            "INSERT INTO outbox.message (id, destination, message_type, payload, message_group)
                   VALUES ($1, $2, 't', 'p', $3)";
        let (id, destination, group) =
            (row_id(place), destination(place, message), group_name(message));
        self.db.client.execute(sql, &[&id, &destination, &group]).await.unwrap();
    }

    async fn set(&self, place: usize, what: &str) {
        let id = row_id(place);
        self.db.run(&format!("UPDATE outbox.message SET {what} WHERE id = {id}")).await;
    }

    /// Makes the message two days older, without changing when its retry is due.
    async fn age(&self, place: usize) {
        let times = "created_at = created_at - interval '2 days',
                     first_due_at = first_due_at - interval '2 days',
                     available_at = available_at - (first_failed_at IS NULL)::integer * interval '2 days'";
        self.set(place, times).await;
    }

    async fn check_ages(&self, token: ClaimToken, places: &[usize]) {
        let messages = self.outbox.messages.iter().enumerate();
        let max_ages: HashMap<_, _> =
            messages.map(|(place, message)| (destination(place, *message), MAX_AGE)).collect();
        let ids: Vec<i64> = places.iter().copied().map(row_id).collect();
        let candidates = Candidates::Claimed(token, &ids);
        self.store.expire(&Vec::from_iter(max_ages), candidates).await.unwrap();
    }

    async fn expire(&self, next: &World) {
        for place in 0..self.outbox.messages.len() {
            let is_leased =
                |world: &World| matches!(world.seen(place), Seen::Pending { is_leased: true, .. });
            if is_leased(&self.world) && !is_leased(next) {
                self.set(place, "locked_until = now() - interval '1 second'").await;
            }
        }
    }

    /// Claims as many messages of each group as the model does. If the model takes all that it can,
    /// this requests a full batch.
    async fn claim(&mut self, relay: usize, mask: u8) {
        let messages = self.outbox.messages;
        let steps = self.outbox.steps(&self.world);
        let is_in = |mask: u8, place: usize| mask & 1 << place != 0;
        let (mut wanted, mut alone) = (HashMap::new(), Vec::new());
        for place in (0..messages.len()).filter(|&place| is_in(mask, place)) {
            let Some(group) = group_name(messages[place]) else {
                alone.push(place);
                continue;
            };
            let n_of_group = |mask: u8| {
                let of_group = (0..messages.len())
                    .filter(|&p| group_name(messages[p]).as_deref() == Some(&*group));
                of_group.filter(|&place| is_in(mask, place)).count()
            };
            let all_claims = steps.iter().filter_map(|step| match step {
                Step::Claim(_, mask) => Some(n_of_group(*mask)),
                _ => None,
            });
            let takes_all = all_claims.max() == Some(n_of_group(mask));
            let n = if takes_all { self.outbox.batch_size } else { n_of_group(mask) };
            wanted.insert(group, u32::try_from(n).unwrap());
        }
        let (token, claimed) = self.claimed(&wanted, &alone).await;
        let expected = (0..messages.len()).filter(|&place| is_in(mask, place)).map(row_id);
        assert_eq!(claimed, expected.collect::<Vec<_>>(), "{:?}", self.world);
        self.tokens.insert(relay, token);
    }

    async fn claimed(
        &self,
        quotas: &HashMap<String, u32>,
        alone: &[usize],
    ) -> (ClaimToken, Vec<i64>) {
        let groups = quotas.iter().map(|(group, &n_messages)| GroupQuota {
            destination: "orders".to_owned(),
            message_group: group.clone(),
            n_messages,
        });
        let ungrouped = alone.iter().map(|&place| quota(&destination(place, ALONE), 1)).collect();
        let wanted = Wanted { groups: groups.collect(), ungrouped, ..Wanted::default() };
        let terms = Terms {
            lease: Duration::from_hours(1),
            claimed_by: "test",
            max_bytes: 1 << 20,
            for_envelopes: false,
        };
        let claim = self.store.claim(&wanted, 0..=i32::MAX, terms).await.unwrap();
        (claim.token, ids(&claim.messages))
    }

    /// Writes the model's marks, with retry delays that outlast the test.
    async fn mark(&self, relay: usize) {
        let mut marks = Marks::default();
        for (place, mut mark) in self.outbox.marks(&self.world, relay) {
            if let Mark::Retry { delay, .. } = &mut mark {
                *delay = Duration::from_hours(1);
            }
            marks.push(row_id(place), mark);
        }
        if !marks.is_empty() {
            self.store.mark(self.tokens[&relay], &marks).await.unwrap();
        }
    }

    async fn assert_same(&self, history: &[Step]) {
        for place in 0..self.outbox.messages.len() {
            let seen = seen(self.db, row_id(place)).await;
            assert_eq!(seen, self.world.seen(place), "{place} after {history:?}");
        }
        if !self.outbox.has_claimable(&self.world) {
            let all = HashMap::from([("g1".to_owned(), 9), ("g2".to_owned(), 9)]);
            let messages = self.outbox.messages.iter().enumerate();
            let alone = messages.filter(|(_, message)| message.group.is_none());
            let alone: Vec<usize> = alone.map(|(place, _)| place).collect();
            let (_, claimed) = self.claimed(&all, &alone).await;
            assert!(claimed.is_empty(), "{claimed:?} after {history:?}");
        }
    }
}

/// Reads a row as a state of the model.
async fn seen(db: &Database, id: i64) -> Seen {
    let sql = "SELECT attempts, coalesce(locked_until > now(), false) AS is_leased,
                      coalesce(available_at > now(), false) AS waits, dispatched_at IS NOT NULL AS is_dispatched,
                      dead_at IS NOT NULL AS is_dead, holds_group
               FROM outbox.message WHERE id = $1";
    let Some(row) = db.client.query_opt(sql, &[&id]).await.unwrap() else { return Seen::Nothing };
    if row.get("is_dispatched") {
        Seen::Dispatched
    } else if row.get("is_dead") {
        Seen::Dead { holds_group: row.get("holds_group") }
    } else {
        let (attempts, is_leased, waits) =
            (row.get("attempts"), row.get("is_leased"), row.get("waits"));
        Seen::Pending { attempts, is_leased, waits }
    }
}

#[tokio::test]
async fn the_store_does_what_the_model_does_in_any_history() {
    let db = Database::fresh().await;
    let store = db.store();
    let mut n_steps = 0;
    for seed in 0..N_HISTORIES {
        let mut rng = Rng::with_seed(seed);
        db.run("TRUNCATE outbox.message").await;
        let outbox = OUTBOXES[usize::try_from(seed).unwrap() % OUTBOXES.len()];
        let mut pair =
            Pair { world: outbox.start(), outbox, db: &db, store: &store, tokens: HashMap::new() };
        let mut history = Vec::new();
        while let Some(step) = rng.choice(outbox.steps(&pair.world)) {
            history.push(step);
            pair.step(step).await;
            pair.assert_same(&history).await;
        }
        n_steps += history.len();
    }
    assert!(n_steps > 20 * usize::try_from(N_HISTORIES).unwrap(), "only {n_steps} steps");
}
