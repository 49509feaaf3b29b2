//! The values in `.env.example` work.

use crate::settings::{Program, Settings};

fn file() -> String {
    std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.env.example")).unwrap()
}

/// The lines that set an `OUTBOX_` variable, including those that are commented out.
fn assignments(file: &str) -> impl Iterator<Item = (&str, &str)> {
    file.lines()
        .filter_map(|line| line.trim_start_matches('#').split_once('='))
        .filter(|(name, _)| name.starts_with("OUTBOX_"))
}

#[test]
fn env_example_and_the_url_from_make_up_are_enough_for_a_relay() {
    let file = file();
    let set =
        file.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once('='));
    let set = set.map(|(name, value)| (name, value.trim_matches('\'')));
    let made = [("DATABASE_URL", "postgres://outbox:PASSWORD@127.0.0.1:5432/outbox")];
    let settings = Settings::from_vars(Program::Relay, made.into_iter().chain(set)).unwrap();
    assert!(settings.relay.destinations.get("orders").is_some());
}

#[test]
fn every_value_in_env_example_is_valid() {
    for (name, value) in assignments(&file()) {
        let given = [(name, value.trim_matches('\''))];
        let problems = match Settings::from_vars(Program::Admin, given) {
            Ok(_) => Vec::new(),
            Err(error) => error.problems().to_vec(),
        };
        let of_this = |problem: &&String| problem.starts_with(&format!("{name}: "));
        // The example's files need not exist on this machine.
        let is_absent_file = |problem: &&String| problem.contains("cannot be read");
        assert_eq!(problems.iter().filter(of_this).find(|p| !is_absent_file(p)), None);
    }
}
