//! The kill matrix: the relay is killed between any two of its steps, once before the server has heard of a step and once
//! before the relay has heard of the answer.
//!
//! The steps are those that a run of the real function takes through two proxies; nothing in the function helps.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use outbox::RunPolicy;
use outbox_tests::endpoint::{Answer, Endpoint, Request};
use outbox_tests::proxy::{Proxy, Side};
use outbox_tests::{Database, Function, ScriptedS3, destinations, eventually, queue_at, relay};
use serde_json::json;
use tokio_util::sync::CancellationToken;
use url::Url;

use crate::function::{MINUTE, set_up};

/// The matrix must reach these steps. It also kills at any other step that a run takes.
const STEPS: &str = "connect check_version due groups claim claim_groups isolate probe record_place put_body publish \
                     mark_dispatched mark_retry mark_dead release requests_failed recovered record_run";

/// Messages of a run: each makes one request and one transaction of marks, so that the steps are the same each time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Load {
    /// Three, the last of which the endpoint refuses for good.
    WithoutGroup,
    /// One of one group, and two of another, the first of which fails once.
    InGroups,
    /// One whose last claims were lost, so that it is announced and sent alone.
    Suspect,
    /// One, at a destination that does not work for now.
    ToNobody,
    /// One, which is to show whether its destination works again.
    Probe,
    /// One whose body goes to S3.
    Large,
}

/// What is killed at each of its steps, and what only at those that no earlier one has.
const WHOLE: [Load; 2] = [Load::WithoutGroup, Load::InGroups];
const FOR_MORE_STEPS: [Load; 4] = [Load::Suspect, Load::ToNobody, Load::Probe, Load::Large];

impl Load {
    fn n_messages(self) -> i64 {
        if WHOLE.contains(&self) { 3 } else { 1 }
    }

    /// What is in the database beside the messages.
    fn preparation(self) -> &'static str {
        match self {
            Self::Suspect => "UPDATE outbox.message SET lost_claims = 5, attempts = 5",
            Self::Probe => {
                "INSERT INTO outbox.destination (name, failed_requests, breaker_opened_at, probe_at)
                 VALUES ('orders', 3, now() - interval '1 minute', now())"
            }
            _ => "",
        }
    }
}

/// Where a run is killed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Moment {
    load: Load,
    step: String,
    side: Side,
}

/// What the table and the endpoint hold.
#[derive(Debug, PartialEq, Eq)]
struct Standing {
    statuses: BTreeMap<String, i64>,
    accepted: usize,
}

/// A database with its messages and an endpoint, each behind a proxy.
struct Scene {
    load: Load,
    db: Database,
    endpoint: Endpoint,
    to_database: Proxy,
    to_endpoint: Proxy,
    to_s3: Proxy,
    _s3: ScriptedS3,
}

impl Scene {
    async fn set(load: Load) -> Self {
        let db = Database::fresh().await;
        let endpoint = Endpoint::start();
        let server = Url::parse(&db.url()).unwrap();
        let address = format!("{}:{}", server.host().unwrap(), server.port().unwrap_or(5432));
        let to_database = Proxy::to(address).await;
        let to_endpoint = Proxy::to(endpoint.url().trim_start_matches("http://").to_owned()).await;
        let s3 = ScriptedS3::start();
        let to_s3 = Proxy::to(s3.url().trim_start_matches("http://").to_owned()).await;
        let group = match load {
            Load::InGroups => "CASE i WHEN 1 THEN 'customer-1' ELSE 'customer-7' END",
            _ => "NULL",
        };
        db.insert(load.n_messages(), "'orders'", group).await;
        db.run(load.preparation()).await;
        db.store().adopt().await.unwrap(); // Only the first use of an outbox records its identity.
        endpoint.answer_always(move |request| answer(load, request));
        Self { load, db, endpoint, to_database, to_endpoint, to_s3, _s3: s3 }
    }

    async fn function(&self) -> Function {
        let mut command = set_up("relay", &self.db.url(), &self.endpoint);
        let mut url = Url::parse(&self.db.url()).unwrap();
        url.set_port(Some(self.to_database.port)).unwrap();
        let mut destination = json!({ "target": self.endpoint.queue_url("orders.fifo") });
        if self.load == Load::Large {
            destination["claim_check"] = json!("s3://my-bucket");
            destination["claim_check_above"] = json!(0);
        }
        command.envs([
            ("OUTBOX_DATABASE_URL", url.to_string()),
            ("OUTBOX_DESTINATIONS", json!({ "orders": destination }).to_string()),
            ("AWS_ENDPOINT_URL", format!("http://127.0.0.1:{}", self.to_endpoint.port)),
            ("AWS_ENDPOINT_URL_S3", format!("http://127.0.0.1:{}", self.to_s3.port)),
            // One request after the other, so that each run takes the same steps; and no retry within it.
            ("OUTBOX_CONCURRENCY", "1".to_owned()),
            ("OUTBOX_BACKOFF_BASE_MS", "3600000".to_owned()),
            ("OUTBOX_BACKOFF_MAX_MS", "3600000".to_owned()),
        ]);
        if self.load == Load::Suspect {
            // Only a last attempt is announced. The relay that takes over allows more, and so sends the message.
            command.env("OUTBOX_MAX_ATTEMPTS", "6");
        }
        Function::start(command).await
    }

    async fn standing(&self) -> Standing {
        Standing { statuses: self.db.statuses().await, accepted: self.endpoint.accepted().len() }
    }

    /// Waits until the server has done what it was sent.
    async fn server_is_through(&self) {
        let busy = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()
                    AND backend_type = 'client backend' AND pid <> pg_backend_pid() AND state <> 'idle'";
        let through = async || (self.db.value::<i64>(busy).await == 0).then_some(());
        eventually("the server to be through", through).await;
    }
}

/// The SDK tries a request three times.
const TRIES: usize = 3;

fn answer(load: Load, request: &Request) -> Answer {
    if load == Load::ToNobody && request.number <= TRIES {
        return Answer::error(500, "InternalFailure", "for now");
    }
    let code = |body: &str| match (load, body) {
        (Load::WithoutGroup, "{\"n\": 3}") => Some("InvalidMessageContents"),
        // Later requests are the next run's.
        (Load::InGroups, "{\"n\": 2}") if request.number == 1 => Some("InternalError"),
        _ => None,
    };
    let failing = request.entries.iter();
    let failing =
        failing.filter_map(|entry| Some((entry.id.clone(), code(&entry.body)?.to_owned())));
    Answer::Fail(failing.collect())
}

/// The steps that a run takes when nobody kills it, the first of each name.
async fn steps_of(load: Load) -> Vec<String> {
    let scene = Scene::set(load).await;
    scene.to_database.record();
    scene.to_endpoint.record();
    scene.to_s3.record();
    let function = scene.function().await;
    function.invoke(&json!({}), MINUTE).await.unwrap();
    let steps = scene.to_database.steps();
    let mut requests = scene.to_s3.steps();
    requests.append(&mut scene.to_endpoint.steps());
    let n_requests = if load == Load::ToNobody { TRIES } else { 1 };
    let n_published = requests.iter().filter(|step| *step == "publish").count();
    assert_eq!(n_published, n_requests, "{load:?}: {requests:?}");
    let first_mark = steps.iter().position(|step| step.starts_with("mark_")).unwrap();
    let in_order = steps[..first_mark].iter().chain(&requests).chain(&steps[first_mark..]);
    let mut names: Vec<String> = Vec::new();
    for step in in_order.filter(|step| !["begin", "commit"].contains(&step.as_str())) {
        if !names.contains(step) {
            names.push(step.clone());
        }
    }
    names
}

async fn moments() -> Vec<Moment> {
    let mut moments: Vec<Moment> = Vec::new();
    for load in WHOLE.into_iter().chain(FOR_MORE_STEPS) {
        let is_known =
            |step: &String| !WHOLE.contains(&load) && moments.iter().any(|it| it.step == *step);
        let steps = steps_of(load).await.into_iter().filter(|step| !is_known(step));
        let both = |step: String| {
            [Side::Request, Side::Answer].map(|side| Moment { load, step: step.clone(), side })
        };
        let more: Vec<Moment> = steps.flat_map(both).collect();
        assert!(!more.is_empty(), "{load:?} has no step of its own");
        moments.extend(more);
    }
    moments
}

const PROBES_ARE_DUE: &str =
    "UPDATE outbox.destination SET probe_at = now() WHERE breaker_opened_at IS NOT NULL";

/// Kills a run there. Returns what there was then, and in the end, after the lease and another run.
async fn kill_at(moment: Moment) -> (Standing, Standing) {
    let scene = Scene::set(moment.load).await;
    let proxy = match &*moment.step {
        "publish" => &scene.to_endpoint,
        "put_body" => &scene.to_s3,
        _ => &scene.to_database,
    };
    let trap = proxy.trap(&moment.step, 1, moment.side);
    let function = scene.function().await;
    let event = json!({});
    tokio::select! {
        answer = function.invoke(&event, MINUTE) => panic!("never came to {moment:?}: {answer:?}"),
        () = trap.sprung() => {}
    }
    scene.server_is_through().await;
    function.process.kill().await;
    trap.cut();
    scene.db.sessions_end().await;
    let then = scene.standing().await;

    let to = destinations([queue_at("orders", &scene.endpoint.queue_url("orders.fifo"))]);
    let policy = RunPolicy { concurrency: 1, ..RunPolicy::default() };
    let other = relay(&scene.db, &scene.endpoint.sdk_config(), to, policy);
    let finish = async || {
        scene.db.expire_leases().await;
        scene.db.everything_is_due().await;
        scene.db.run(PROBES_ARE_DUE).await;
        other.run(None, &CancellationToken::new()).await.unwrap();
        (scene.db.statuses().await == in_the_end(scene.load)).then_some(())
    };
    eventually("the rest to be sent", finish).await;
    let bodies = scene.endpoint.bodies();
    let place = |n: i64| bodies.iter().position(|body| *body == format!("{{\"n\": {n}}}"));
    match scene.load {
        Load::WithoutGroup => assert_eq!(place(3), None, "{moment:?}: what is refused is accepted"),
        Load::InGroups => assert!(place(2) < place(3), "{moment:?}: went out as {bodies:?}"),
        _ => {}
    }
    (then, scene.standing().await)
}

fn in_the_end(load: Load) -> BTreeMap<String, i64> {
    let n_dead = i64::from(load == Load::WithoutGroup);
    let statuses = [("dead", n_dead), ("dispatched", load.n_messages() - n_dead)].into_iter();
    statuses.filter(|(_, n)| *n > 0).map(|(status, n)| (status.to_owned(), n)).collect()
}

/// Case L02.
// A database that is dropped keeps its thread for a moment: others' proxies must not wait for it, nor the other kills, which are tasks.
#[tokio::test(flavor = "multi_thread", worker_threads = 8)]
async fn a_relay_killed_at_any_step_loses_nothing_and_sends_twice_only_what_it_had_not_marked() {
    let moments = moments().await;
    for step in STEPS.split(' ') {
        assert!(moments.iter().any(|moment| moment.step == step), "no run reached {step}");
    }
    let kills = stream::iter(&moments).map(|moment| tokio::spawn(kill_at(moment.clone())));
    let killed = kills.buffered(2).map(Result::unwrap).collect::<Vec<_>>().await;
    for (moment, (then, end)) in moments.iter().zip(&killed) {
        // Only what was accepted and not marked goes out again.
        let dispatched = then.statuses.get("dispatched").copied().unwrap_or(0);
        let unmarked = then.accepted - usize::try_from(dispatched).unwrap();
        let copies = end.accepted - usize::try_from(end.statuses["dispatched"]).unwrap();
        assert_eq!(copies, unmarked, "{moment:?}: {then:?}, {end:?}");
    }
}
