//! Kills the relay twice at each step of a run: before the request reaches the server, and before
//! the response reaches the relay.
//!
//! Proxies record and intercept the steps of the real function, which has no test hooks.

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

/// The messages of a run. Each load needs one request and one mark transaction, so its steps are
/// reproducible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Load {
    /// Three messages. The endpoint rejects the last one permanently.
    WithoutGroup,
    /// A group of one message, and a group of two whose first fails once.
    InGroups,
    /// A suspected poison message. The relay records its attempt and sends it alone.
    Suspect,
    /// One message for a destination that is temporarily down.
    Outage,
    /// One message for the trial request of an open breaker.
    Trial,
    /// One message whose body goes to S3.
    Large,
}

/// These loads are killed at every step. The others are killed only at steps that no earlier load
/// has.
const KILL_AT_ALL_STEPS: [Load; 2] = [Load::WithoutGroup, Load::InGroups];
const KILL_AT_NEW_STEPS: [Load; 4] = [Load::Suspect, Load::Outage, Load::Trial, Load::Large];

impl Load {
    fn n_messages(self) -> i64 {
        if KILL_AT_ALL_STEPS.contains(&self) { 3 } else { 1 }
    }

    /// SQL to run after the messages are inserted.
    fn preparation(self) -> &'static str {
        match self {
            Self::Suspect => "UPDATE outbox.message SET lost_claims = 5, attempts = 5",
            Self::Trial => {
                "INSERT INTO outbox.destination (name, failed_requests, breaker_opened_at, probe_at)
                 VALUES ('orders', 3, now() - interval '1 minute', now())"
            }
            _ => "",
        }
    }
}

/// Where a run is killed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KillPoint {
    load: Load,
    step: String,
    side: Side,
}

/// What the table and the endpoint hold.
#[derive(Debug, PartialEq, Eq)]
struct State {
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
            // One request at a time and no retries, so that each run takes the same steps.
            ("OUTBOX_CONCURRENCY", "1".to_owned()),
            ("OUTBOX_BACKOFF_BASE_MS", "3600000".to_owned()),
            ("OUTBOX_BACKOFF_MAX_MS", "3600000".to_owned()),
        ]);
        if self.load == Load::Suspect {
            // Only a last attempt is recorded in advance. The relay that takes over allows more
            // attempts, so it sends the message.
            command.env("OUTBOX_MAX_ATTEMPTS", "6");
        }
        Function::start(command).await
    }

    async fn state(&self) -> State {
        State { statuses: self.db.statuses().await, accepted: self.endpoint.accepted().len() }
    }

    /// Waits until the server has finished all statements.
    async fn wait_for_idle_server(&self) {
        let busy = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()
                    AND backend_type = 'client backend' AND pid <> pg_backend_pid() AND state <> 'idle'";
        let is_idle = async || (self.db.value::<i64>(busy).await == 0).then_some(());
        eventually("the server to be idle", is_idle).await;
    }
}

/// The SDK tries a request three times.
const TRIES: usize = 3;

fn answer(load: Load, request: &Request) -> Answer {
    if load == Load::Outage && request.number <= TRIES {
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

/// The distinct steps of an uninterrupted run, in order.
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
    let n_requests = if load == Load::Outage { TRIES } else { 1 };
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

async fn kill_points() -> Vec<KillPoint> {
    let mut kill_points: Vec<KillPoint> = Vec::new();
    for load in KILL_AT_ALL_STEPS.into_iter().chain(KILL_AT_NEW_STEPS) {
        let is_known = |step: &String| {
            !KILL_AT_ALL_STEPS.contains(&load) && kill_points.iter().any(|it| it.step == *step)
        };
        let steps = steps_of(load).await.into_iter().filter(|step| !is_known(step));
        let both = |step: String| {
            [Side::Request, Side::Answer].map(|side| KillPoint { load, step: step.clone(), side })
        };
        let more: Vec<KillPoint> = steps.flat_map(both).collect();
        assert!(!more.is_empty(), "{load:?} has no step of its own");
        kill_points.extend(more);
    }
    kill_points
}

const MAKE_TRIALS_DUE: &str =
    "UPDATE outbox.destination SET probe_at = now() WHERE breaker_opened_at IS NOT NULL";

/// Kills a run at this point. Returns the state right after the kill, and after another relay has
/// sent the rest.
async fn kill_at(point: KillPoint) -> (State, State) {
    let scene = Scene::set(point.load).await;
    let proxy = match &*point.step {
        "publish" => &scene.to_endpoint,
        "put_body" => &scene.to_s3,
        _ => &scene.to_database,
    };
    let trap = proxy.trap(&point.step, 1, point.side);
    let function = scene.function().await;
    let event = json!({});
    tokio::select! {
        answer = function.invoke(&event, MINUTE) => panic!("never came to {point:?}: {answer:?}"),
        () = trap.sprung() => {}
    }
    scene.wait_for_idle_server().await;
    function.process.kill().await;
    trap.cut();
    scene.db.sessions_end().await;
    let then = scene.state().await;

    let to = destinations([queue_at("orders", &scene.endpoint.queue_url("orders.fifo"))]);
    let policy = RunPolicy { concurrency: 1, ..RunPolicy::default() };
    let other = relay(&scene.db, &scene.endpoint.sdk_config(), to, policy);
    let finish = async || {
        scene.db.expire_leases().await;
        scene.db.everything_is_due().await;
        scene.db.run(MAKE_TRIALS_DUE).await;
        other.run(None, &CancellationToken::new()).await.unwrap();
        (scene.db.statuses().await == final_statuses(scene.load)).then_some(())
    };
    eventually("the rest to be sent", finish).await;
    let bodies = scene.endpoint.bodies();
    let place = |n: i64| bodies.iter().position(|body| *body == format!("{{\"n\": {n}}}"));
    match scene.load {
        Load::WithoutGroup => {
            assert_eq!(place(3), None, "{point:?}: the rejected message was accepted");
        }
        Load::InGroups => assert!(place(2) < place(3), "{point:?}: went out as {bodies:?}"),
        _ => {}
    }
    (then, scene.state().await)
}

fn final_statuses(load: Load) -> BTreeMap<String, i64> {
    let n_dead = i64::from(load == Load::WithoutGroup);
    let statuses = [("dead", n_dead), ("dispatched", load.n_messages() - n_dead)].into_iter();
    statuses.filter(|(_, n)| *n > 0).map(|(status, n)| (status.to_owned(), n)).collect()
}

// Dropping a database briefly blocks its thread. Several threads keep the other kills and their
// proxies running.
#[tokio::test(flavor = "multi_thread", worker_threads = 8)]
async fn a_relay_killed_at_any_step_loses_nothing_and_sends_twice_only_what_it_had_not_marked() {
    let kill_points = kill_points().await;
    for step in STEPS.split(' ') {
        assert!(kill_points.iter().any(|point| point.step == step), "no run reached {step}");
    }
    let kills = stream::iter(&kill_points).map(|point| tokio::spawn(kill_at(point.clone())));
    let killed = kills.buffered(2).map(Result::unwrap).collect::<Vec<_>>().await;
    for (point, (then, end)) in kill_points.iter().zip(&killed) {
        // Only messages that were accepted but not marked are resent.
        let dispatched = then.statuses.get("dispatched").copied().unwrap_or(0);
        let unmarked = then.accepted - usize::try_from(dispatched).unwrap();
        let copies = end.accepted - usize::try_from(end.statuses["dispatched"]).unwrap();
        assert_eq!(copies, unmarked, "{point:?}: {then:?}, {end:?}");
    }
}
