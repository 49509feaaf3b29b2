//! Odd passwords in every form of URL: no eight consecutive characters of one are ever shown.

use std::fmt::Write;

use fastrand::Rng;
use outbox_runtime::{Program, Settings};
use outbox_tests::endpoint::Endpoint;
use outbox_tests::{Database, Process, Resolver};
use url::Url;

use crate::function::set_up;

const SEED: u64 = 7;

/// What a password has between its random letters.
const ODDITIES: [&str; 31] = [
    "@", "@", ":", "/", "/", "?", "?", "#", "&", "=", "%", "%40", "%zz", "%ff", "+", " ", ",", ";",
    "[", "]", "'", "\\", "ü", "://", "?x=", "?max=", "&max=", "?user=", "?host=", "&port=",
    "?ssl=",
];

const FORMS: [&str; 20] = [
    "postgres://{user}:{password}@{server}/{name}",
    "postgres://{user}:{password}@{server}/{name}?sslmode=disable&application_name=me@home",
    "postgresql+psycopg://{user}:{password}@{server}/{name}?schema=public",
    "postgres://{user}:{password}@127.0.0.2:1,{server}/{name}",
    "postgres://{user}:{password}@/{name}?host={server}",
    "postgres://{user}:{password}@{server}?dbname={name}",
    "postgres://{user}@{server}/{name}?password={password}",
    "postgres://?password={password}&host={server}&dbname={name}&user={user}",
    "jdbc:postgresql://{server}/{name}?user={user}&password={password}",
    "jdbc:postgresql://{server}/{name}?ApplicationName=me@home&password={password}&user={user}",
    // These never connect.
    "jdbc:postgresql://{server}/{name}?user=ops@corp&password={password}&sslrootcert=/no/ca.pem",
    "jdbc:postgresql://{server}/{name}?typo=1&user=ops@corp&password={password}&options=/",
    "postgres://ops@corp:{password}@{server}/{name}",
    "postgres://{user}@{server}/{name}&password={password}",
    "postgres://{user}@{server}/{name} password={password}",
    r"jdbc:postgresql://{server}/{name}?user={user}\u0026password={password}",
    "postgres://{server}/{name}?user={user};pwd={password}",
    "postgres://{server}?dbname=postgres://{user}:{password}@{server}/{name}",
    "mysql://{user}:{password}@{server}/{name}",
    "host=localhost user={user} password={password} dbname={name}",
];
const N_VALID_FORMS: usize = 10;

/// It may begin like a port, so that the user's name could be a host.
fn password(rng: &mut Rng) -> String {
    let mut password = rng.choice(["", "", "12/", "12?", "12,", "/"]).unwrap().to_owned();
    for i in 0..rng.usize(2..=5) {
        if i > 0 {
            password += rng.choice(ODDITIES).unwrap();
        }
        password.extend((0..8).map(|_| rng.alphabetic()));
    }
    password
}

fn escaped(password: &str) -> String {
    password.bytes().fold(String::new(), |mut text, byte| {
        if byte.is_ascii_alphanumeric() {
            text.push(byte.into());
        } else {
            write!(text, "%{byte:02X}").unwrap();
        }
        text
    })
}

/// The form with that password, and the rest from `base`.
fn url(form: &str, base: &Url, password: &str) -> String {
    form.replace("{user}", base.username())
        .replace("{server}", &format!("{}:{}", base.host().unwrap(), base.port().unwrap()))
        .replace("{name}", &base.path()[1..])
        .replace("{password}", password)
}

/// The first eight consecutive characters of the password that the output has.
fn shown_part(password: &str, output: &str) -> Option<String> {
    let characters: Vec<char> = password.chars().collect();
    characters.windows(8).map(String::from_iter).find(|part| output.contains(part))
}

#[test]
fn no_part_of_an_odd_password_is_in_the_settings_or_their_error() {
    let base = Url::parse("postgres://app@localhost:6432/shop").unwrap();
    let mut rng = Rng::with_seed(SEED);
    for _ in 0..1_000 {
        let password = password(&mut rng);
        for form in FORMS {
            for url in [url(form, &base, &password), url(form, &base, &escaped(&password))] {
                let shown = match Settings::from_vars(Program::Purge, [("DATABASE_URL", &url)]) {
                    Ok(Settings { database, .. }) => format!("{database} {database:?}"),
                    Err(error) => format!("{error} {error:?}"),
                };
                assert_eq!(shown_part(&password, &shown), None, "{url}: {shown}");
            }
        }
    }
}

#[tokio::test]
async fn an_odd_password_works_once_escaped_and_no_part_of_it_is_in_status_or_the_log() {
    let (db, endpoint, resolver) =
        (Database::fresh().await, Endpoint::start(), Resolver::build().await);
    let base = Url::parse(&db.url_as("outbox_relay, outbox_admin").await).unwrap();
    let mut rng = Rng::with_seed(SEED);
    for (i, form) in FORMS.into_iter().enumerate() {
        let password = password(&mut rng);
        db.run(&format!("ALTER ROLE {} PASSWORD $p${password}$p$", base.username())).await;
        for (given, must_work) in [(&password, false), (&escaped(&password), i < N_VALID_FORMS)] {
            for args in [&["status"][..], &["relay", "--until-drained"]] {
                let url = url(form, &base, given);
                let mut command = set_up("outbox", &url, &endpoint);
                resolver.serve(command.args(args).env("OUTBOX_LOG_LEVEL", "trace"));
                let ended = Process::start(command).ended().await;
                assert_eq!(shown_part(&password, &ended.output), None, "{url}: {}", ended.output);
                assert!(!must_work || ended.code == Some(0), "{url}: {}", ended.output);
            }
        }
    }
}
