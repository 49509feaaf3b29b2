//! A reader of the manual, who pastes whole blocks into a shell that goes on after an error.

use std::path::{Path, PathBuf};

use outbox_tests::LambdaAnswer::Run;
use outbox_tests::{Database, Ended, Function, ScriptedLambda, postgres_bin, program};
use tokio::process::Command;
use uuid::Uuid;

use crate::cli::via::{admin, run};
use crate::repository::markdown::page;

/// The code blocks between the heading that starts with this text and the next heading. They are
/// indented, or fenced as `sh` or `sql`.
pub(crate) fn blocks<const N: usize>(path: &str, heading: &str) -> [String; N] {
    let page = page(path);
    let is_start = |line: &str| {
        line.starts_with('#') && line.trim_start_matches(['#', ' ']).starts_with(heading)
    };
    let mut lines = page.lines().skip_while(|line| !is_start(line)).skip(1);
    let mut blocks = Vec::new();
    while let Some(line) = lines.next().filter(|line| !line.starts_with('#')) {
        let code: Vec<_> = if let Some(language) = line.trim_start().strip_prefix("```") {
            let code = lines.by_ref().take_while(|it| it.trim() != "```").collect();
            if matches!(language, "sh" | "sql") { code } else { continue }
        } else if line.starts_with("    ") {
            [line].into_iter().chain(lines.by_ref().take_while(|it| !it.is_empty())).collect()
        } else {
            continue;
        };
        let indent = &line[..line.len() - line.trim_start().len()];
        let code = code.iter().map(|it| it.strip_prefix(indent).unwrap_or(it));
        blocks.push(code.collect::<Vec<_>>().join("\n"));
    }
    blocks
        .try_into()
        .unwrap_or_else(|found| panic!("{path}, {heading}: not {N} blocks: {found:#?}"))
}

/// A shell in its own folder. Its variables and functions last from one block to the next, and it answers yes
/// to the questions of `outbox`.
pub(crate) struct Shell {
    folder: PathBuf,
    admin: Option<(Function, ScriptedLambda)>,
}

impl Shell {
    /// A shell that has exported these settings.
    pub(crate) fn new(settings: &[(&str, &str)]) -> Self {
        let folder = std::env::temp_dir().join(format!("outbox-reader-{}", Uuid::new_v4()));
        std::fs::create_dir(&folder).unwrap();
        let outbox = program("outbox").into_std();
        let defaults =
            outbox.get_envs().filter_map(|(name, it)| Some((name.to_str()?, it?.to_str()?)));
        let exports: Vec<_> = defaults
            .chain([("USER", "ada"), ("HOSTNAME", "laptop")])
            .chain(settings.iter().copied())
            .map(|(name, value)| format!("export {name}={}", shlex::try_quote(value).unwrap()))
            .collect();
        std::fs::write(folder.join(".state"), exports.join("\n")).unwrap();
        Self { folder, admin: None }
    }

    /// A shell whose commands go through an admin function with the operator's login.
    pub(super) async fn via_admin(db: &Database) -> Self {
        let (function, lambda) = admin(&db.url_of("operator"), &[], &[Run]).await;
        let mut shell =
            Self::new(&[("OUTBOX_VIA", "shop-admin"), ("AWS_ENDPOINT_URL", lambda.url())]);
        shell.admin = Some((function, lambda));
        shell
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Runs a block, whose exit code is that of its last command.
    pub(crate) async fn paste(&self, block: &str) -> Ended {
        let outbox = PathBuf::from(program("outbox").as_std().get_program());
        let inherited = std::env::var_os("PATH").unwrap();
        let first = [outbox.parent().unwrap().to_owned(), postgres_bin()];
        let path = std::env::join_paths(first.into_iter().chain(std::env::split_paths(&inherited)));
        let mut bash = Command::new("bash");
        bash.args(["-c", &format!("{}\n{block}", include_str!("reader.sh"))]);
        bash.env_clear().env("PATH", path.unwrap()).current_dir(&self.folder).kill_on_drop(true);
        run(bash).await
    }

    /// Runs a block that must succeed, and returns what it printed.
    pub(crate) async fn follow(&self, block: &str) -> String {
        let ended = self.paste(block).await;
        assert_eq!(ended.code, Some(0), "{block}: {}", ended.output);
        ended.stdout
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        _ = std::fs::remove_dir_all(&self.folder);
    }
}
