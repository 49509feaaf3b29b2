//! What can be typed. The comments here are the program's help.
//!
//! The options of a request are declared with it, in `outbox-ops`. This module adds those that only
//! the command line has, such as `--yes`.

#![expect(clippy::doc_markdown, reason = "help shows names as they are, without backticks")]

mod bench;
mod examples;
mod globals;
mod groups;
mod headings;
pub(crate) mod hints;
mod ids;
mod messages;
mod migrate;
mod replay;
mod ui;

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Command, CommandFactory, Parser, Subcommand, ValueEnum, value_parser};
use outbox_ops::{
    CommitOrder, Doctor, FailureSelection, List, Operation, Pause, Resume, StatusOptions,
    operator_name,
};

pub(crate) use bench::BenchArgs;
pub(crate) use globals::Access;
pub use groups::VERB_GROUPS;
pub(crate) use groups::with_grouped_help;
pub(crate) use messages::{CompletionsArgs, ManArgs, ShowArgs, TailArgs, TailStatus, Which};
pub(crate) use migrate::{DeployCheck, Layout, MigrateArgs};
pub(crate) use replay::{EraseArgs, ReplayArgs};
pub(crate) use ui::UiArgs;

/// Run, inspect and repair a transactional outbox in Postgres
#[derive(Debug, Parser)]
#[command(name = "outbox", version, after_help = SETTINGS_AND_EXIT_CODES, max_term_width = 80)]
pub(crate) struct Args {
    /// Output format
    #[arg(help_heading = GLOBAL)]
    #[arg(long, global = true, display_order = 100, value_enum, default_value_t = Form::Table)]
    pub(crate) output: Form,
    /// Go through the admin function (name or ARN) instead of the database
    ///
    /// Uses your AWS credentials and needs only lambda:InvokeFunction. With this option, the
    /// database settings are ignored. You can set OUTBOX_VIA instead, but then unset
    /// OUTBOX_DATABASE_URL and DATABASE_URL, or the command is refused. Not for enqueue, relay,
    /// purge, bench or verify.
    #[arg(help_heading = GLOBAL)]
    #[arg(long, global = true, display_order = 101, value_name = "FUNCTION")]
    pub(crate) via: Option<String>,
    /// The source to work on, if there are many outboxes
    ///
    /// OUTBOX_SOURCE sets a default. Without it, status, doctor, migrate, purge, verify, relay and
    /// ui cover all sources. So do pause, resume, redrive and commit-order with --all-sources.
    /// Other commands, and relay --until-drained, are refused.
    #[arg(help_heading = GLOBAL)]
    #[arg(long, global = true, display_order = 102, value_name = "NAME")]
    pub(crate) source: Option<String>,
    #[command(subcommand)]
    pub(crate) verb: Verb,
}

/// The verbs and their options, with headings and examples in their help.
pub(crate) fn program() -> Command {
    let program = Args::command()
        .mut_subcommands(ids::with_id_parsers)
        .mut_subcommands(headings::with_headings)
        .mut_subcommands(examples::with_examples);
    globals::with_globals(program)
}

const GLOBAL: &str = "Global options";

const SETTINGS_AND_EXIT_CODES: &str = "\
Settings are environment variables. Set OUTBOX_DATABASE_URL (or DATABASE_URL), and for the relay \
also OUTBOX_DESTINATIONS. `outbox settings` lists them all.

Add --help to a command for its options and examples. `outbox man` writes the man pages. The manual starts at \
docs/README.md in the clone.

Exit codes: 0 ok, 1 a problem was found, 2 wrong usage or settings, 3 the database or the admin function cannot be reached.";

const INSTALLING_COMPLETIONS: &str = "\
To install it, add a line to your shell's startup file:
  ~/.bashrc                   eval \"$(outbox completions bash)\"
  ~/.zshrc, after compinit    source <(outbox completions zsh)
  ~/.config/fish/config.fish  outbox completions fish | source";

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Form {
    /// Text and tables
    Table,
    /// One JSON document
    Json,
    /// One JSON object per line
    Ndjson,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    /// Create or upgrade the outbox schema
    ///
    /// Also repairs functions, views, triggers, indexes, owners, grants and sequences. If it is
    /// interrupted, run it again. Connect directly to Postgres, not through a transaction pooler.
    Migrate(MigrateArgs),
    /// Enqueue messages from a JSON file
    ///
    /// Each object needs destination, message_type and payload, and may have created_at or any
    /// other argument of outbox.enqueue. Times without an offset are UTC. Rows of outbox.message
    /// and the JSON output of `outbox show` work too, and the file may be gzipped.
    ///
    /// Don't enqueue an archive, because it also has other destinations' messages and earlier
    /// replays. Use `outbox replay --archive` instead.
    ///
    /// A regular file is one transaction, so a bad line or Ctrl-C enqueues nothing. A pipe is
    /// committed every 1,000 lines or 4 MiB, or within a second if it is slow. If it fails, the
    /// command says where to continue. Messages with a message_id are safe to enqueue again.
    Enqueue(EnqueueArgs),
    /// Send due messages until stopped
    ///
    /// OUTBOX_DESTINATIONS gives each destination its queue, topic or bus, as JSON:
    ///
    /// {"orders": "arn:aws:sqs:eu-west-1:111122223333:orders"}
    ///
    /// Logs a report every minute, and keeps retrying while the database is down. On SIGTERM or
    /// SIGINT it finishes the requests in flight, releases its other messages and exits 0. A second
    /// signal stops it at once.
    ///
    /// It reloads OUTBOX_DESTINATIONS_FILE when the file changes. With OUTBOX_PURGE_DATABASE_URL or
    /// OUTBOX_PURGE_SECRET_ARN it also purges every hour.
    Relay(RelayArgs),
    /// Delete old sent messages, as the deployed purge does
    ///
    /// Uses the retention and the archive that the deployed purge has recorded, unless you set
    /// OUTBOX_RETENTION_HOURS or OUTBOX_ARCHIVE. If no deployed purge has run yet, you must set
    /// the retention, and it deletes without an archive unless you set that too.
    ///
    /// If standard input is a terminal, it counts the messages and asks for confirmation unless you
    /// pass --yes. It can't ask if standard error is redirected, so it then needs --yes. If
    /// standard input is not a terminal, as in a scheduled job, it deletes at once.
    Purge(PurgeArgs),
    /// Show the backlog, the last runs and any problems
    ///
    /// Exits 1 if there is a problem, and says how to fix it. Problems include dead or overdue
    /// messages, an open circuit breaker, a failed run, no relay run for ten minutes, a consumer
    /// that keeps failing, a read-only database and a transaction open for an hour.
    Status(StatusOptions),
    /// Check that a relay process on this host or container is alive
    ///
    /// A health check for `outbox relay --health-port`. Needs no settings. Exits 1 if the relay
    /// doesn't answer, or if no run has ended for OUTBOX_LEASE_SECONDS plus five minutes.
    ///
    /// A database outage, a backlog, dead messages and OUTBOX_ENABLED=false don't fail it, because
    /// a restart would not help. Use `outbox status` for alerts.
    Health(HealthArgs),
    /// Check the database, the login and, as the relay, each target
    ///
    /// Changes nothing. Exits 1 if it finds a problem; notes don't count. Exits 3 if the database
    /// can't be reached, or a table stays locked.
    ///
    /// Run it with the relay's settings and credentials. It tests the permission to send with an
    /// empty request. To inspect the destinations it also needs sqs:GetQueueAttributes,
    /// sns:GetTopicAttributes, sns:ListSubscriptionsByTopic and sns:GetSubscriptionAttributes.
    ///
    /// It names the message types that no filter of a topic and no rule of a bus would accept.
    ///
    /// For the role admin it checks the database and those filters. For the other roles except
    /// relay it checks only the database. They need none of the relay's settings. A superuser, the
    /// schema's owner or another login without a role counts as a relay if destinations are set,
    /// and as an admin if not.
    Doctor(Doctor),
    /// Prove that a deployed stack works
    ///
    /// Each function checks its own access, and a probe message goes from the database through the
    /// relay into the stack's own queue. It also checks the schedules, the alarms and the failure
    /// queue. It sends nothing to your destinations. It takes a minute or two if it has to wait for
    /// a scheduled run. With sources, it checks each one and sends a probe through each, which
    /// takes longer.
    ///
    /// Uses your AWS credentials and region. Exits 1 if it finds a problem; notes don't count. With
    /// --output json, the report has no payload or secret, so you can attach it to a bug.
    Verify(VerifyArgs),
    /// List messages, newest first
    ///
    /// A message must match every filter. Most filters have no index, so the search stops after
    /// 10 s. If it has not reached your time range by then, it skips there for another 10 s. It
    /// prints what it left unread, and how to continue. A search by payload shows the text around
    /// each match. To see a whole payload, use `outbox show`.
    ///
    /// Redrive, discard and replay take the same filters. After a search by payload, give them the
    /// ids that it found.
    #[command(alias = "ls")]
    List(List),
    /// Show a message's history, why it waits and what to do
    ///
    /// With the relay's destinations, it also shows what AWS gets and who would receive it. For each
    /// consumer of this database, it shows when that handled the message, or since when it fails.
    ///
    /// A message id shows the message at each of its destinations. Exits 1 if neither the outbox nor
    /// a consumer has it.
    Show(ShowArgs),
    /// Follow messages as they are enqueued, fail, are sent or die
    ///
    /// Follows new messages, and the latest 500 that are pending or dead, until interrupted. Each
    /// poll is one small query.
    Tail(TailArgs),
    /// Retry dead messages, send waiting ones now, or move messages
    ///
    /// Select messages by id, by filters (all must match) or with --all. Unless you pass ids
    /// or --yes, it counts them and asks, and then takes only those that it counted. Commits 5,000
    /// messages at a time, each batch with a row in outbox.audit. If it stops early, run it again.
    ///
    /// With --status scheduled or retrying, it makes those messages due. Groups keep their order.
    ///
    /// With --to, it moves dead messages, and with --pending --to waiting ones. A group that a moved
    /// message held continues without it. A message is not moved if the new destination already has
    /// its message id. For a misspelt destination, pause the right one before you fix the producer,
    /// and follow docs/operations.md#no-relay-has-the-destination.
    ///
    /// Expired messages are skipped, unless you name them by id or with --code expired.
    ///
    /// Exits 1 if nothing matched, an id did not match, or messages were skipped.
    #[command(alias = "retry")]
    Redrive(RedriveArgs),
    /// Delete dead or waiting messages permanently
    ///
    /// Selects messages and exits like redrive. It takes dead messages, unless --status or
    /// --pending selects waiting ones. Asks for confirmation unless you pass --yes. The
    /// message ids are recorded in outbox.audit. A group that a deleted message blocked continues.
    Discard(DiscardArgs),
    /// Send earlier messages again, from the table and the archive
    ///
    /// Inserts a copy of each selected message at the given rate, so keep it running until it has
    /// finished. Groups keep their order, and events their original time. If it is interrupted, the
    /// same command goes on without sending any message twice.
    ///
    /// Counts and asks for confirmation unless you pass --yes. Exits 1 if nothing matched, an id
    /// did not match, or the replay was cancelled.
    Replay(Box<ReplayArgs>),
    /// Remove the payloads and headers of the selected messages
    ///
    /// Empties the sent and dead ones. With your AWS credentials, it also removes them
    /// from the archive and deletes their large bodies in S3. It is safe to repeat, but an
    /// age such as 2h then selects other messages.
    ///
    /// Counts and asks for confirmation unless you pass --yes. Exits 1, also in a dry run, if it
    /// names anything that may still hold a copy.
    Erase(Box<EraseArgs>),
    /// Make a consumer skip messages that keep failing
    ///
    /// Run it on the consumer's database. It takes the failing messages that match every filter,
    /// including those that can't be read. The consumer acknowledges each at its next delivery
    /// without handling it, so its group goes on. Other consumers are not affected. If the handler
    /// has a bug, fix that instead, which needs no command.
    ///
    /// Counts and asks for confirmation unless you pass --yes, and then takes only those that it
    /// counted. It waits up to 15 s for a running handler. If that commits, the message is not
    /// given up. Exits 1 if nothing matched, nothing was given up, or a handler is still running.
    GiveUp(GiveUpArgs),
    /// Stop sending to one destination, or to all
    ///
    /// Producers can still enqueue, and claimed messages still go out: the command counts them. If
    /// it was already paused, the command says by whom, since when and why, and exits 1. Leave that
    /// pause to its owner.
    ///
    /// If no relay, message or setting has that name, it pauses too, but exits 1 without --yes.
    Pause(PauseArgs),
    /// End a pause, close a breaker, unblock a group or accept a target
    ///
    /// If the pause is another operator's, it says whose, and asks for confirmation unless you pass
    /// --yes. Ending the pause of all destinations does not end pauses of single ones, or the other
    /// way round. Exits 1 if nothing was resumed.
    Resume(ResumeArgs),
    /// Make the producers of a group take turns, so that no id changes
    ///
    /// Few destinations need this. Without it, of two transactions that change the same row, the
    /// first to commit is already sent first. With commit order on, a transaction that enqueues to
    /// a group waits until the one before it has ended. A transaction with several groups should
    /// call outbox.lock_groups first, or it can deadlock.
    ///
    /// It applies to transactions that begin afterwards. The command waits up to 3 s for older
    /// ones, and lists those that are still open. It is safe to repeat. `outbox doctor` shows where
    /// commit order is on.
    CommitOrder(CommitOrderArgs),
    /// Serve a console for your browser on this machine
    Ui(UiArgs),
    /// Measure database and relay throughput in a temporary schema
    ///
    /// Each round times the claim and mark statements alone, and the whole relay with a stub
    /// publisher. SQS and SNS are not measured. Other load on the machine or the server affects the
    /// results.
    ///
    /// Your outbox is not touched. The schema outbox_bench_... is dropped at the end, also after an
    /// error or Ctrl-C. If a killed bench leaves it behind, the next one prints how to drop it.
    ///
    /// Needs CREATE on the database and a direct connection (no transaction pooler). Asks for
    /// confirmation, because the WAL it writes also reaches replicas and WAL archives.
    Bench(BenchArgs),
    /// Print every setting with its meaning, default and an example
    ///
    /// The output is a commented .env file.
    Settings {
        /// For the deploy command: list the problems of the settings that are set
        #[arg(long, hide = true)]
        for_deploy: bool,
    },
    /// Print a shell completion script
    #[command(after_help = INSTALLING_COMPLETIONS)]
    Completions(CompletionsArgs),
    /// Print the man page, or write one per command
    Man(ManArgs),
}

#[derive(Debug, clap::Args)]
pub(crate) struct EnqueueArgs {
    /// File to read; - for standard input
    #[arg(long, value_name = "FILE")]
    pub(crate) file: PathBuf,
    /// Start at this line, to continue a pipe after an error or an interruption
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u64).range(1..))]
    pub(crate) from_line: u64,
    /// Accept backslashes that payload_bytes shows to be doubled
    #[arg(long)]
    pub(crate) keep_backslashes: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RelayArgs {
    /// Stop when nothing is left to send, and print a summary
    ///
    /// Waits for messages that another relay has claimed (up to OUTBOX_LEASE_SECONDS if it was
    /// killed), and for retries due within 30 s of the last success.
    ///
    /// Exits 0 if only scheduled, newly enqueued or dead messages remain. Otherwise it prints what
    /// is left and why, and exits 1.
    #[arg(long)]
    pub(crate) until_drained: bool,
    /// Answer `outbox health` on this port of 127.0.0.1; 0 picks and logs a free one
    #[arg(long, value_name = "PORT", conflicts_with = "until_drained")]
    pub(crate) health_port: Option<u16>,
    /// Serve /metrics, /livez and /readyz over HTTP on this address, such as 0.0.0.0:9464
    ///
    /// There is no TLS and no sign-in. Port 0 picks and logs a free one.
    #[arg(long, value_name = "IP:PORT", value_parser = listen_address, conflicts_with = "until_drained")]
    pub(crate) listen: Option<SocketAddr>,
}

fn listen_address(text: &str) -> Result<SocketAddr, &'static str> {
    text.parse().map_err(|_| {
        "give an IP address and a port: 127.0.0.1:9464 for this machine only, or 0.0.0.0:9464 for every network"
    })
}

#[derive(Debug, clap::Args)]
pub(crate) struct HealthArgs {
    /// The relay's --health-port
    #[arg(long)]
    pub(crate) port: u16,
    /// Also exit 1 unless the relay can write to its database, to stop a bad rollout
    #[arg(long)]
    pub(crate) ready: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct VerifyArgs {
    /// The stack's name, or its name prefix if it has one: shop for the function shop-relay
    pub(crate) stack: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PurgeArgs {
    /// Only count the messages and show where they would be archived
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Don't ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PauseArgs {
    #[command(flatten)]
    pub(crate) request: Pause,
    /// The same as DESTINATION, spelt as in other commands
    #[arg(long = "destination", hide = true, value_name = "NAME", conflicts_with = "destination")]
    pub(crate) destination_flag: Option<String>,
    /// Pause it in every source
    ///
    /// Doesn't ask for confirmation. Exits 0 if every source is paused afterwards, so you can
    /// repeat it until none fails. A source that is added later is not paused.
    #[arg(long)]
    pub(crate) all_sources: bool,
    /// Exit 0 even if no relay, message or setting has that name yet
    #[arg(long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) who: Who,
}

/// Who asks.
#[derive(Debug, clap::Args)]
pub(crate) struct Who {
    /// Your name for outbox.audit, if you use a shared account
    #[arg(long, value_name = "NAME", value_parser = operator_name)]
    pub(crate) operator: Option<String>,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ResumeArgs {
    #[command(flatten)]
    pub(crate) request: Resume,
    /// The same as DESTINATION, spelt as in other commands
    #[arg(long = "destination", hide = true, value_name = "NAME", conflicts_with = "destination")]
    pub(crate) destination_flag: Option<String>,
    /// Resume it in every source
    ///
    /// This also ends a pause that was made for one source alone. So it first lists who made each
    /// pause and why, and asks for confirmation. With --target, it lists the sources that keep
    /// another target for that destination.
    #[arg(long, conflicts_with_all = ["message_group", "mine"])]
    pub(crate) all_sources: bool,
    /// With --all-sources, only list what would change; needs no --reason
    // clap ignores `requires` if the required option conflicts with one that is given.
    #[arg(long, requires = "all_sources", conflicts_with_all = ["message_group", "mine"])]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) who: Who,
}

#[derive(Debug, clap::Args)]
pub(crate) struct CommitOrderArgs {
    /// Whether to turn it on or off
    #[arg(value_enum, value_name = "STATE")]
    pub(crate) state: Switch,
    #[command(flatten)]
    pub(crate) request: CommitOrder,
    /// Change it in every source
    ///
    /// A source that is added later starts with commit order off.
    #[arg(long)]
    pub(crate) all_sources: bool,
    #[command(flatten)]
    pub(crate) who: Who,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Switch {
    On,
    Off,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RedriveArgs {
    #[command(flatten)]
    pub(crate) request: Operation,
    /// Move the messages to this destination
    #[arg(long, value_name = "NAME")]
    pub(crate) to: Option<String>,
    /// Messages per second per destination, 1 to 10000 (default: no limit)
    ///
    /// Later messages of a group wait for the redriven ones. The rate can't be changed afterwards.
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub(crate) rate: Option<i64>,
    /// Give each message a new message_id
    ///
    /// Use it if the target has a message already, and consumers must handle it again. Neither a FIFO
    /// target nor an inbox can then recognise a duplicate. A producer that enqueues the old id again
    /// creates a second message. Both ids are recorded in outbox.audit. With --to, a message is still
    /// not moved if that destination has its old id.
    #[arg(long)]
    pub(crate) new_dedup_id: bool,
    /// Redrive in every source
    ///
    /// Select by filters or with --all, because an id means another message in each source. --rate
    /// holds for all sources together.
    #[arg(long, conflicts_with = "row_ids")]
    pub(crate) all_sources: bool,
    #[command(flatten)]
    pub(crate) terms: ChangeArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DiscardArgs {
    #[command(flatten)]
    pub(crate) request: Operation,
    /// Write the messages to this new file before deleting them
    ///
    /// `outbox enqueue --file` brings them back. The file is synced first, and only the messages in
    /// it are deleted. A message that changes in between stays. If no message is deleted, no file
    /// is left.
    #[arg(long, value_name = "FILE")]
    pub(crate) save: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) terms: ChangeArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct GiveUpArgs {
    #[command(flatten)]
    pub(crate) selection: FailureSelection,
    #[command(flatten)]
    pub(crate) terms: ChangeArgs,
}

/// The options of every command that changes selected messages.
#[derive(Debug, clap::Args)]
pub(crate) struct ChangeArgs {
    /// Only count the matches; needs no --reason
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Reason to record in outbox.audit
    #[arg(long, value_name = "TEXT", required_unless_present = "dry_run")]
    pub(crate) reason: Option<String>,
    /// Don't ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) who: Who,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed_and_its_help_fits_a_terminal() {
        let mut command = crate::definition();
        command.build();
        command.clone().debug_assert();
        let mut helps = vec![command.render_long_help().to_string()];
        for verb in command.get_subcommands_mut() {
            // A longer one would take a second line in the list of verbs.
            let about = verb.get_about().map_or_default(ToString::to_string);
            assert!(about.chars().count() <= 65, "{about}");
            helps.extend([verb.render_help().to_string(), verb.render_long_help().to_string()]);
        }
        for line in helps.iter().flat_map(|help| help.lines()) {
            assert!(line.chars().count() <= 80, "{line}");
        }
    }

    #[test]
    fn the_global_options_work_before_and_after_the_command() {
        for line in [
            "outbox --output json --via admin --source acme status",
            "outbox status --output json --via admin --source acme",
            "outbox --output json --source acme man --via admin",
        ] {
            let matches = program().try_get_matches_from(line.split(' ')).unwrap();
            let args = <Args as clap::FromArgMatches>::from_arg_matches(&matches).unwrap();
            let given = (args.output, args.via.as_deref(), args.source.as_deref());
            assert_eq!(given, (Form::Json, Some("admin"), Some("acme")), "{line}");
        }
    }

    #[test]
    fn redrive_and_discard_require_a_reason_except_in_a_dry_run() {
        for verb in ["redrive", "discard"] {
            let error = Args::try_parse_from(["outbox", verb, "7"]).unwrap_err();
            assert_eq!(error.exit_code(), 2);
            assert!(error.to_string().contains("--reason"), "{error}");
            assert!(Args::try_parse_from(["outbox", verb, "7", "--dry-run"]).is_ok());
        }
    }

    #[test]
    fn an_invalid_age_is_refused_with_an_example() {
        let args = ["outbox", "redrive", "--dead-before", "2", "--dry-run"];
        let error = Args::try_parse_from(args).unwrap_err();
        assert_eq!(error.exit_code(), 2);
        assert!(error.to_string().contains("1s to 3650days, for example 30m"), "{error}");
    }
}
