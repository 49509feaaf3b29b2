//! What readers rely on in every Markdown file: links resolve, named things exist, and commands
//! parse.
//!
//! No test here depends on wording. Each reports all of its findings at once.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use outbox_tests::{Process, program};

#[test]
fn every_link_resolves() {
    let mut broken = Vec::new();
    for (path, text) in pages() {
        let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        let is_broken = |link: &&str| !link.contains(':') && !resolves(path, link);
        broken.extend(targets.filter(is_broken).map(|link| format!("{path}: {link}")));
    }
    assert!(broken.is_empty(), "broken links: {broken:#?}");
}

/// Alarms, errors and comments point to pages by their path from the root.
#[test]
fn every_reference_to_a_page_resolves() {
    let mut broken = Vec::new();
    for (path, text) in FILES.iter().filter(|(path, _)| !is_history(path)) {
        for word in words(text, "/.-#").map(|word| word.trim_end_matches('.')) {
            let is_page = ["docs/", "sql/switch/"].iter().any(|it| word.starts_with(it));
            if is_page && word.contains(".md") && !resolves("README.md", word) {
                broken.push(format!("{path}: {word}"));
            }
        }
    }
    assert!(broken.is_empty(), "broken references: {broken:#?}");
}

/// Under a guarantee, a line such as ``- [`NAME`](FILE)`` links to a test.
#[test]
fn every_guarantee_links_to_a_test_in_the_file_that_has_it() {
    let list = FILES["docs/reference/guarantees.md"].split("\n## ").next().unwrap();
    let mut n_tests: Vec<usize> = Vec::new();
    for line in list.lines() {
        if line.starts_with(|c: char| c.is_ascii_digit()) {
            n_tests.push(0);
        } else if let Some(link) = line.trim_start().strip_prefix("- [`") {
            let (name, path) = link.trim_end_matches(')').split_once("`](../../").unwrap();
            let has_test = FILES.get(path).is_some_and(|it| it.contains(&format!("fn {name}(")));
            assert!(has_test, "{path} has no test {name}");
            *n_tests.last_mut().unwrap() += 1;
        }
    }
    assert!(n_tests.len() > 10 && !n_tests.contains(&0), "tests of each guarantee: {n_tests:?}");
}

#[test]
fn every_sqlstate_of_our_own_is_among_the_error_codes() {
    let schema = &FILES["sql/schema.sql"];
    let raised = schema.split("RAISE SQLSTATE '").skip(1).filter_map(|it| it.split('\'').next());
    // The schema catches OB001 itself.
    let codes: BTreeSet<_> = raised.filter(|code| *code != "OB001").collect();
    assert!(codes.contains("OB002"), "{codes:?}");
    for code in codes {
        let has_row = FILES["docs/reference/codes.md"].contains(&format!("\n|`{code}`|"));
        assert!(has_row, "add {code} to tools/docs/src/codes.rs");
    }
}

/// A page may leave out the start of a path: a reader still finds `claim.sql`.
#[test]
fn every_named_source_file_exists() {
    let is_source = |name: &str| {
        // Capitals mark a placeholder, as in `NAME.sql`.
        let is_literal =
            name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '_' | '-' | '/' | '.'));
        is_literal && has_extension(name, &["rs", "sql", "py", "ts", "sh", "yaml", "patch"])
    };
    assert_all_exist(is_source, |name| FILES.keys().any(|path| Path::new(path).ends_with(name)));
}

#[test]
fn every_file_named_in_a_crates_header_exists() {
    let mut missing = Vec::new();
    for (path, text) in FILES.iter().filter(|(path, _)| path.ends_with("/src/lib.rs")) {
        let header = text.lines().filter(|line| line.starts_with("//!"));
        let names = header.flat_map(|line| words(line, "/.-")).map(|it| it.trim_end_matches('.'));
        for name in names.filter(|name| has_extension(name, &["rs", "sql", "js"])) {
            if !FILES.keys().any(|file| Path::new(file).ends_with(name)) {
                missing.push(format!("{path}: {name}"));
            }
        }
    }
    assert!(missing.is_empty(), "named but missing: {missing:#?}");
}

/// Names of AWS and Spring that only the pages use.
const FOREIGN: &[&str] = &[
    "BeginTransactionAsync",
    "CommitAsync",
    "CreateChangeSet",
    "DatabaseConnectionsCurrentlySessionPinned",
    "DeleteStack",
    "ExecuteSqlAsync",
    "ExecuteSqlRawAsync",
    "JavaType",
    "ListLayerVersions",
    "MessageStructure",
    "NewStateReason",
    "NumberOfNotificationsFailed",
    "SaveChangesAsync",
    "SqsFifoPartialProcessorAsync",
];

#[test]
fn every_named_test_setting_parameter_and_type_exists() {
    let code = FILES.iter().filter(|(path, _)| !has_extension(path, &["md", "patch"]));
    let known: BTreeSet<&str> = code.flat_map(|(_, text)| words(text, "")).collect();
    let is_name = |name: &str| {
        // Test names are sentences, so they have more words than other names.
        let is_test = name.split('_').count() > 5;
        let is_camel_case =
            name.starts_with(char::is_uppercase) && name.contains(char::is_lowercase);
        words(name, "").eq([name]) && (is_test || is_camel_case || name.starts_with("OUTBOX_"))
    };
    assert_all_exist(is_name, |name| known.contains(name) || FOREIGN.contains(&name));
}

#[test]
fn every_documented_make_target_exists() {
    let exists = |line: &str| {
        let position = if line.starts_with("make -C ") { 3 } else { 1 };
        let target = words(line.split_whitespace().nth(position).unwrap(), "-").next().unwrap();
        FILES["Makefile"].contains(&format!("\n{target}:"))
    };
    assert_all_exist(|line| line.starts_with("make "), exists);
}

/// Each runs without settings, so it stops after parsing its arguments and connects to nothing.
#[tokio::test]
async fn every_documented_outbox_command_parses() {
    let mut refused = Vec::new();
    let is_span = |line: &str| outbox::telemetry::SPANS.iter().any(|span| span.name == line);
    let is_python = |line: &str| line.starts_with("outbox = ");
    let is_command = |line: &str| line.starts_with("outbox ") && !is_span(line) && !is_python(line);
    for (path, line) in snippets(is_command) {
        let mut args = arguments(&line);
        // These need no settings and would write files.
        if args[0] == "man" || args.iter().any(|arg| arg == "--into") {
            args.push("--help".to_owned());
        }
        let mut command = program("outbox");
        command.args(&args);
        let output = Process::start(command).ended().await.output;
        // A bare verb is only mentioned, and may lack its arguments.
        let is_mention = args.len() == 1 && output.contains("required arguments");
        if output.starts_with("error:") && !is_mention {
            refused.push(format!("{path}: {line}: {}", output.lines().next().unwrap()));
        }
    }
    assert!(refused.is_empty(), "refused commands: {refused:#?}");
}

/// The text of every file that git does not ignore, by its path from the root.
static FILES: LazyLock<BTreeMap<String, String>> = LazyLock::new(|| {
    // To an empty repository every file is new. This also works in a source archive, which has no
    // `.git`.
    let empty = std::env::temp_dir().join(format!("outbox-pages-{}", uuid::Uuid::new_v4()));
    let git = |args: &[&str]| {
        let mut git = Command::new("git");
        git.current_dir(root()).env("GIT_DIR", &empty).env("GIT_WORK_TREE", root());
        let output = git.args(args).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    git(&["init"]);
    let paths = git(&["ls-files", "--others", "--exclude-standard"]);
    std::fs::remove_dir_all(&empty).unwrap();
    let read =
        |path: &str| Some((path.to_owned(), std::fs::read_to_string(root().join(path)).ok()?));
    paths.lines().filter_map(read).collect()
});

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

pub(crate) fn page(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap()
}

fn pages() -> impl Iterator<Item = (&'static String, &'static String)> {
    FILES.iter().filter(|(path, _)| has_extension(path, &["md"]))
}

/// These may name things that are gone: the changelog lists removals, and migrations are frozen.
fn is_history(path: &str) -> bool {
    path == "CHANGELOG.md" || path.starts_with("sql/migrations/")
}

fn has_extension(path: &str, extensions: &[&str]) -> bool {
    Path::new(path).extension().is_some_and(|found| extensions.iter().any(|it| found == *it))
}

/// Runs of letters, digits, underscores and the characters of `also`.
fn words<'a>(text: &'a str, also: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_' && !also.contains(c))
}

fn resolves(from: &str, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let from = root().join(from);
    let target = if file.is_empty() { from } else { from.with_file_name(file) };
    let has_anchor = |text: String| anchors(&text).contains(anchor);
    target.exists() && (anchor.is_empty() || std::fs::read_to_string(target).is_ok_and(has_anchor))
}

/// A page's headings as GitHub spells them, and its explicit anchors.
fn anchors(page: &str) -> BTreeSet<String> {
    let spell =
        |line| words(line, "- ").collect::<String>().trim().to_lowercase().replace(' ', "-");
    let headings = page.lines().filter(|line| line.starts_with('#')).map(spell);
    let explicit = page.split("<a id=\"").skip(1).filter_map(|rest| rest.split('"').next());
    headings.chain(explicit.map(str::to_owned)).collect()
}

/// The inline code spans and code block lines that match `is_wanted`, each with its page.
fn snippets(is_wanted: impl Fn(&str) -> bool) -> BTreeSet<(&'static str, String)> {
    let mut found = BTreeSet::new();
    for (path, text) in pages().filter(|(path, _)| !is_history(path)) {
        for (n, part) in text.replace("\\\n", " ").split("```").enumerate() {
            let is_fenced = n % 2 == 1;
            let lines = part.lines().filter(|line| is_fenced || line.starts_with("    "));
            let inline = part.split('`').skip(1).step_by(2).filter(|_| !is_fenced);
            let all = lines.chain(inline).map(|code| code.trim().replace('\n', " "));
            found.extend(all.filter(|code| is_wanted(code)).map(|code| (path.as_str(), code)));
        }
    }
    assert!(found.len() > 10, "suspiciously few snippets: {found:?}");
    found
}

fn assert_all_exist(is_wanted: impl Fn(&str) -> bool, exists: impl Fn(&str) -> bool) {
    let missing = snippets(is_wanted).into_iter().filter(|(_, name)| !exists(name));
    let missing: Vec<_> = missing.map(|(path, name)| format!("{path}: {name}")).collect();
    assert!(missing.is_empty(), "named but missing: {missing:#?}");
}

/// The arguments of a command line as a shell passes them, with a number for the placeholder `ID`.
fn arguments(line: &str) -> Vec<String> {
    let command = line.split(['#', '>', '<', '|', '&']).next().unwrap();
    let words = shlex::split(command).unwrap_or_else(|| panic!("a quote is not closed: {line}"));
    let is_id = |word: &str| matches!(word, "ID" | "ID...");
    words.into_iter().skip(1).map(|word| if is_id(&word) { "1".to_owned() } else { word }).collect()
}
