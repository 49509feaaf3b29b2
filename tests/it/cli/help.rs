//! A verb's help lists the options that the verb takes, and no others.
//!
//! The commands run without settings, so one that is accepted stops at the missing database URL.

use outbox_tests::{Ended, Process, program};

use super::verbs_in;

const GLOBAL_HEADING: &str = "\nGlobal options";

async fn outbox(args: &str) -> Ended {
    let mut command = program("outbox");
    command.args(args.split_whitespace());
    Process::start(command).ended().await
}

/// Each option of a help, with the name of its value or an empty text.
fn options_in(help: &str) -> Vec<(&str, &str)> {
    let lines = help.lines().filter(|line| line.starts_with("      --"));
    lines
        .map(|line| {
            let (flag, rest) = line.trim().split_once(' ').unwrap_or((line.trim(), ""));
            let value = rest.strip_prefix('<').and_then(|rest| rest.split('>').next());
            (flag, value.unwrap_or_default())
        })
        .collect()
}

fn lists(help: &str, flag: &str) -> bool {
    options_in(help).iter().any(|(listed, _)| *listed == flag)
}

/// What the verb needs beside that option.
fn other_arguments(verb: &str, flag: &str) -> &'static str {
    match (verb, flag) {
        ("migrate", "--from" | "--roles" | "--into") => "--print-sql",
        ("migrate", "--layout") => "--print-sql --into FOLDER",
        ("resume", "--dry-run") => "orders --all-sources",
        ("redrive", "--pending" | "--tried") => "7 --pending --to new --reason r --yes",
        ("discard", "--tried") => "7 --pending --reason r --yes",
        ("redrive" | "discard", "--all" | "--all-sources") => "--all --reason r --yes",
        ("replay", "--other-outboxes") => "--type t --archive s3://bucket/shop --dry-run",
        ("replay", "--list" | "--continue") => "",
        ("replay", "--cancel") => "--reason r",
        ("replay", _) => "7 --ids same --reason r --yes",
        ("redrive" | "discard" | "erase", _) => "7 --reason r --yes",
        ("give-up", _) => "--consumer billing --code KeyError --reason r --yes",
        ("pause" | "resume", _) => "orders --reason r --yes",
        ("commit-order", _) => "on orders --reason r",
        ("show", _) => "7",
        ("enqueue", _) => "--file /dev/null",
        ("verify", _) => "shop",
        ("health", _) => "--port PORT",
        ("completions", _) => "bash",
        _ => "",
    }
}

fn sample(verb: &str, value_name: &str) -> &'static str {
    match value_name {
        "" => "",
        "STATUS" if verb == "replay" => "dispatched",
        "STATUS" => "dead",
        "UUID" => "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d",
        "TIME" | "AGE" => "2h",
        "N" | "ID" => "100",
        "VERSION" => "25",
        "PORT" => "0",
        "IP" => "127.0.0.1",
        "IP:PORT" => "127.0.0.1:0",
        "ARN" => "arn:aws:sqs:us-east-1:000000000000:orders",
        "s3://BUCKET/PREFIX" => "s3://bucket/shop",
        "ROLE" => "admin",
        "LAYOUT" => "prisma",
        "FOLDER" | "DIR" => "FOLDER",
        "FILE" => "FOLDER/saved.ndjson",
        _ => "orders",
    }
}

/// Runs the verb with that option, and returns the error if the command line is refused.
async fn refusal(verb: &str, flag: &str, value_name: &str) -> Option<String> {
    let others = other_arguments(verb, flag);
    let is_among_others = others.split(' ').any(|word| word == flag);
    let option = format!("{flag} {}", sample(verb, value_name));
    let line = format!("{verb} {others} {}", if is_among_others { "" } else { option.as_str() });

    let folder = std::env::temp_dir().join(format!("outbox-help-{}", uuid::Uuid::new_v4()));
    std::fs::create_dir(&folder).unwrap();
    // `health` connects to this port, which is bound and doesn't listen.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let port = socket.local_addr().unwrap().port().to_string();
    let ended =
        outbox(&line.replace("PORT", &port).replace("FOLDER", folder.to_str().unwrap())).await;
    std::fs::remove_dir_all(folder).unwrap();

    let is_refused = ended.code == Some(2) && !ended.output.contains("OUTBOX_DATABASE_URL: ");
    is_refused.then(|| format!("{line}: {}", ended.output))
}

#[tokio::test]
async fn every_verb_accepts_each_of_its_own_options_that_its_help_lists() {
    let (overview, mut refused, mut n_tried) = (outbox("--help").await.stdout, Vec::new(), 0);
    for verb in verbs_in(&overview) {
        let help = outbox(&format!("{verb} --help")).await.stdout;
        for (flag, value_name) in options_in(help.split(GLOBAL_HEADING).next().unwrap()) {
            refused.extend(refusal(verb, flag, value_name).await);
            n_tried += 1;
        }
    }
    assert!(refused.is_empty(), "listed but refused: {refused:#?}");
    assert!(n_tried > 100, "{n_tried}");
}

#[tokio::test]
async fn a_help_leaves_out_a_filter_only_if_the_verb_refuses_it() {
    let of_list = outbox("list --help").await.stdout;
    let filters = options_in(of_list.split_once("\nWhat to print:").unwrap().0);
    let mut n_left_out = 0;
    for verb in ["redrive", "discard", "replay", "erase"] {
        let help = outbox(&format!("{verb} --help")).await.stdout;
        for (flag, value_name) in filters.iter().filter(|(flag, _)| !lists(&help, flag)) {
            assert!(refusal(verb, flag, value_name).await.is_some(), "{verb} takes {flag}");
            n_left_out += 1;
        }
    }
    assert!(n_left_out > 10, "{n_left_out}");
}

/// The values are invalid, so a verb that takes the option stops at its value.
#[tokio::test]
async fn every_verb_lists_via_and_source_exactly_if_it_takes_them() {
    let overview = outbox("--help").await.stdout;
    for verb in verbs_in(&overview) {
        let help = outbox(&format!("{verb} --help")).await.stdout;
        let others = other_arguments(verb, "").replace("PORT", "0");
        for flag in ["--via", "--source"] {
            let output = outbox(&format!("{verb} {others} {flag}=!")).await.output;
            let expected = if lists(&help, flag) {
                format!("{flag} and OUTBOX_")
            } else {
                format!("leave out {flag}")
            };
            assert!(output.contains(&expected), "{verb} {flag}: {output}");
        }
    }
}

#[tokio::test]
async fn the_global_options_come_last_and_take_a_few_lines() {
    let overview = outbox("--help").await.stdout;
    let is_global = |(flag, _): &(&str, &str)| matches!(*flag, "--output" | "--via" | "--source");
    for verb in verbs_in(&overview) {
        let help = outbox(&format!("{verb} --help")).await.stdout;
        let (own, global) = help.split_once(GLOBAL_HEADING).unwrap_or((help.as_str(), ""));
        assert!(!options_in(own).iter().any(is_global), "{help}");
        assert!(options_in(global).iter().all(is_global), "{help}");
        assert!(global.lines().count() <= 12, "{help}");
    }
}

#[tokio::test]
async fn tail_offers_only_the_formats_that_it_takes() {
    let help = outbox("tail --help").await.stdout;
    let (_, global) = help.split_once(GLOBAL_HEADING).unwrap();
    assert!(global.contains(" ndjson") && !global.contains(" json"), "{help}");
}

#[tokio::test]
async fn the_completions_offer_via_only_to_verbs_that_take_it() {
    let script = outbox("completions fish").await.stdout;
    let offers_via = |verb: &str| {
        let of_verb = format!("using_subcommand {verb}\"");
        script.lines().any(|line| line.contains(&of_verb) && line.contains("-l via"))
    };
    assert!(offers_via("status") && !offers_via("purge"), "{script}");
}
