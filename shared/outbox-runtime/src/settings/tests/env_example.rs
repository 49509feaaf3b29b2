//! The values in `.env.example` work.

use crate::settings::{Program, Settings};

fn file() -> String {
    std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../.env.example")).unwrap()
}

/// Lines that set one of our variables, whether they count or are commented out.
fn assignments(file: &str) -> impl Iterator<Item = (&str, &str)> {
    file.lines()
        .filter_map(|line| line.trim_start_matches('#').split_once('='))
        .filter(|(name, _)| name.starts_with("OUTBOX_"))
}

#[test]
fn what_env_example_sets_starts_a_relay_beside_what_make_up_writes() {
    let file = file();
    let set =
        file.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once('='));
    let set = set.map(|(name, value)| (name, value.trim_matches('\'')));
    let made = [("DATABASE_URL", "postgres://outbox:PASSWORD@127.0.0.1:5432/outbox")];
    let settings = Settings::from_vars(Program::Relay, made.into_iter().chain(set)).unwrap();
    assert!(settings.relay.destinations.get("orders").is_some());
}

#[test]
fn every_line_of_env_example_is_a_value_that_is_allowed() {
    for (name, value) in assignments(&file()) {
        let given = [(name, value.trim_matches('\''))];
        let problems = match Settings::from_vars(Program::Admin, given) {
            Ok(_) => Vec::new(),
            Err(error) => error.problems().to_vec(),
        };
        let of_this = |problem: &&String| problem.starts_with(&format!("{name}: "));
        // A file that is named need not exist where the tests run.
        let is_absent_file = |problem: &&String| problem.contains("cannot be read");
        assert_eq!(problems.iter().filter(of_this).find(|p| !is_absent_file(p)), None);
    }
}
