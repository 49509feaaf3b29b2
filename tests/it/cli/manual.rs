//! `outbox --help`, `outbox completions` and `outbox man`, which need neither settings nor a
//! database.

use outbox_tests::{Ended, Process, program};

use super::verbs_in;

async fn outbox(args: &[&str]) -> Ended {
    let mut command = program("outbox");
    command.args(args);
    Process::start(command).ended().await
}

#[tokio::test]
async fn the_help_starts_with_the_five_verbs_of_a_beginner() {
    for option in ["-h", "--help", "help"] {
        let help = outbox(&[option]).await.stdout;
        let first_group = help.split("\n\n").find(|block| block.starts_with("Start here:"));
        let verbs = verbs_in(first_group.unwrap_or_else(|| panic!("{help}")));
        assert_eq!(verbs, ["migrate", "relay", "status", "doctor", "ui"]);
        assert!(verbs_in(&help).starts_with(&verbs), "{help}");
        assert!(help.contains("--via") && help.contains("Exit codes"), "{help}");
    }
}

/// A valid example ends only for lack of a database, a terminal, its file or its source.
#[tokio::test]
async fn the_examples_come_before_the_options_and_are_valid_commands_without_yes() {
    let verbs =
        "status doctor list show tail redrive discard replay erase pause resume enqueue purge";
    for verb in verbs.split(' ') {
        let help = outbox(&[verb, "--help"]).await.stdout;
        let (above, rest) = help.split_once("\nExamples:\n").unwrap_or_else(|| panic!("{help}"));
        assert!(!above.contains("\n      --") && rest.contains("\n      --"), "{help}");
        let lines =
            rest.lines().take_while(|it| it.is_empty() || it.starts_with(' ')).map(str::trim);
        let examples: Vec<_> = lines.filter(|it| !it.is_empty() && !it.starts_with('#')).collect();
        assert!((2..=3).contains(&examples.len()), "{help}");

        for example in examples {
            let words = shlex::split(example).unwrap();
            assert!(words[..2] == ["outbox", verb] && !example.contains("--yes"), "{example}");
            let args: Vec<_> = words[1..].iter().map(String::as_str).collect();
            let ended = super::outbox("postgres://nobody@127.0.0.1:1/nothing", &args).await;
            let lacks = ["not a terminal", "events.ndjson: ", "OUTBOX_SOURCES"];
            let is_valid =
                ended.code == Some(3) || lacks.iter().any(|it| ended.output.contains(it));
            assert!(is_valid, "{example}: {}", ended.output);
        }
    }
}

/// They are not run, because a relay and a console don't end.
#[tokio::test]
async fn the_verbs_of_a_beginner_have_examples_with_their_own_options() {
    for verb in ["migrate", "relay", "ui"] {
        let help = outbox(&[verb, "--help"]).await.stdout;
        let examples: Vec<_> = help.lines().filter_map(|it| it.strip_prefix("  outbox ")).collect();
        assert!(examples.len() > 1, "{help}");
        for example in examples {
            let args: Vec<_> = example.split(' ').chain(["--help"]).collect();
            assert_eq!(outbox(&args).await.stdout, help, "{example}");
        }
    }
}

#[tokio::test]
async fn the_help_groups_the_options_and_lists_only_the_statuses_that_the_verb_takes() {
    for (verb, statuses) in [
        ("list", "pending, due, retrying, scheduled, claimed, dispatched, dead"),
        ("redrive", "pending, due, retrying, scheduled, dead"),
        ("discard", "pending, due, retrying, scheduled, dead"),
        ("replay", "dispatched"),
    ] {
        let help = outbox(&[verb, "--help"]).await.stdout;
        assert!(
            help.contains("\nSelect messages:\n") && help.contains("\nSelect by time:\n"),
            "{help}"
        );
        let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(help.contains(&format!("[possible values: {statuses}]")), "{help}");
    }
    let refused = outbox(&["discard", "--status", "claimed", "--dry-run"]).await.output;
    assert!(refused.contains("wait until their claims end"), "{refused}");
}

#[tokio::test]
async fn the_completions_for_every_shell_include_the_verbs() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let ended = outbox(&["completions", shell]).await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
        for verb in ["redrive", "list", "until-drained"] {
            assert!(ended.stdout.contains(verb), "the {shell} completions lack {verb}");
        }
    }
}

#[tokio::test]
async fn the_output_of_settings_equals_env_example() {
    let file = crate::repository::markdown::page(".env.example");
    assert_eq!(outbox(&["settings"]).await.stdout, file);
    let lines = outbox(&["settings", "--output", "ndjson"]).await.stdout;
    for line in lines.lines() {
        let setting: serde_json::Value = serde_json::from_str(line).unwrap();
        assert!(file.contains(&format!("#{}=", setting["name"].as_str().unwrap())), "{line}");
    }
}

#[tokio::test]
async fn there_is_a_man_page_for_the_program_and_for_each_verb() {
    let dir = std::env::temp_dir().join(format!("outbox-man-{}", uuid::Uuid::new_v4()));
    let ended = outbox(&["man", "--dir", dir.to_str().unwrap()]).await;
    assert_eq!(ended.code, Some(0), "{}", ended.output);
    let help = outbox(&["--help"]).await.stdout;
    let verbs = verbs_in(&help);
    assert!(verbs.contains(&"show") && verbs.contains(&"man"), "{help}");
    for verb in verbs {
        let page = std::fs::read_to_string(dir.join(format!("outbox-{verb}.1"))).unwrap();
        assert!(page.contains(".SH NAME"), "{page}");
    }
    let page = std::fs::read_to_string(dir.join("outbox.1")).unwrap();
    assert_eq!(outbox(&["man"]).await.stdout.trim_end().lines().next(), page.lines().next());
    std::fs::remove_dir_all(dir).unwrap();

    let ended = outbox(&["man", "--dir", "/dev/null/man"]).await;
    assert_eq!(ended.code, Some(2), "{}", ended.output);
    assert!(ended.output.contains("/dev/null/man"), "{}", ended.output);
}

#[tokio::test]
async fn the_version_names_the_git_commit_but_the_man_page_does_not() {
    let version = outbox(&["--version"]).await.stdout;
    let commit = version.trim().strip_prefix(concat!("outbox ", env!("CARGO_PKG_VERSION"), " "));
    let commit = commit.unwrap_or_else(|| panic!("{version}"));
    assert!(commit.starts_with('(') && commit.ends_with(')') && commit.len() > 2, "{version}");
    assert!(!outbox(&["man"]).await.stdout.contains(commit));
}
