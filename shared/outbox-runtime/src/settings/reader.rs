//! Reads single settings, and gathers what is wrong with them.
//!
//! A refused setting reads as its default, so that the rest is still checked. No error quotes a
//! secret.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::time::Duration;

use crate::settings::setting::{Allowed, Setting, WhenUnset};
use crate::settings::value::{is_of_kubernetes, may_hold_secret, unwrapped, without_line_end};
use crate::settings::{aws, table};

/// A variable with this prefix that is not a setting is refused as misspelt.
const PREFIX: &str = "OUTBOX_";

/// Everything that is wrong with the settings: one line for each, with the setting's name, the
/// value given (unless it may hold a secret), what is allowed, and an example.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct SettingsError {
    problems: Vec<String>,
    missing: Vec<String>,
}

impl SettingsError {
    /// The problems, one line each.
    pub fn problems(&self) -> &[String] {
        &self.problems
    }

    /// Those of the problems that only say that a required setting has no value.
    pub fn missing(&self) -> &[String] {
        &self.missing
    }
}

impl fmt::Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.problems.join("\n"))
    }
}

/// Lambda's own variable.
const MEMORY: &str = "AWS_LAMBDA_FUNCTION_MEMORY_SIZE";

const NOT_A_NAME: &str = "the value (not shown) looks like a URL, JSON or KEY=VALUE, and may hold a \
                          password; give only the name (a URL belongs in OUTBOX_DATABASE_URL, and of \
                          a secret's JSON, pass one key)";

/// The variables that were given, and the problems found so far.
#[derive(Default)]
pub(super) struct Reader {
    given: BTreeMap<String, String>,
    /// Region and endpoints, exactly as the AWS SDK will read them.
    aws: BTreeMap<String, String>,
    problems: Vec<String>,
    missing: Vec<String>,
    /// Memory of the function, in MiB; unknown outside Lambda.
    pub(super) memory_mib: Option<u64>,
    /// Whether psql would take a URL without a port to another port than ours.
    pub(super) has_other_pgport: bool,
}

impl Reader {
    pub(super) fn from_env() -> Self {
        Self::new(std::env::vars_os())
    }

    pub(super) fn new<N, V>(vars: impl IntoIterator<Item = (N, V)>) -> Self
    where
        N: Into<OsString>,
        V: Into<OsString>,
    {
        let mut reader = Self::default();
        for (name, value) in vars {
            let name = name.into().to_string_lossy().trim().to_owned();
            if name.starts_with(PREFIX) || name == table::PLAIN_DATABASE_URL.name {
                reader.take(name, value.into());
            } else if aws::is_checked(&name) {
                reader.aws.insert(name, value.into().to_string_lossy().into_owned());
            } else if name == MEMORY {
                reader.memory_mib = value.into().to_str().and_then(|mib| mib.parse().ok());
            } else if name == "PGPORT" {
                let port = value.into();
                reader.has_other_pgport =
                    !["", "5432"].contains(&unwrapped(&port.to_string_lossy()));
            }
        }
        for setting in table::NAMES {
            if reader.has_secret_as_name(setting) {
                reader.complain(setting, &NOT_A_NAME);
            }
        }
        reader
    }

    fn has_secret_as_name(&self, setting: &Setting) -> bool {
        table::NAMES.iter().any(|it| it.name == setting.name)
            && self.text(setting).is_some_and(may_hold_secret)
    }

    fn take(&mut self, name: String, value: OsString) {
        if is_of_kubernetes(&name, &value.to_string_lossy()) {
            return;
        }
        if !is_known(&name) {
            let shown = name.escape_debug(); // In one line, whatever an environment holds.
            self.problems.push(format!("{shown}: no such setting; {}", suggestion(&name)));
            return;
        }
        let Ok(value) = value.into_string() else {
            self.problems.push(format!("{name}: the value (not shown) is not UTF-8"));
            return;
        };
        let is_password = name == table::DATABASE_PASSWORD.name;
        let value = if is_password { without_line_end(&value) } else { unwrapped(&value) };
        if value.is_empty() {
            self.given.remove(&name);
        } else {
            self.given.insert(name, value.to_owned());
        }
    }

    /// The value as given, without what a tool has put around it.
    pub(super) fn text(&self, setting: &Setting) -> Option<&str> {
        self.given.get(setting.name).map(String::as_str)
    }

    /// The value as given, or the default.
    pub(super) fn text_or_default(&self, setting: &Setting) -> &str {
        self.text(setting).unwrap_or_else(|| default_of(setting))
    }

    /// A whole number inside its range; the default if none is given.
    pub(super) fn whole(&mut self, setting: &Setting) -> u32 {
        self.whole_if_given(setting).unwrap_or_else(|| default_of(setting).parse().unwrap_or(0))
    }

    /// A whole number inside its range, of a setting that has no default.
    pub(super) fn whole_if_given(&mut self, setting: &Setting) -> Option<u32> {
        let number: Option<u32> = self.text(setting)?.parse().ok();
        let number = number.filter(|number| match &setting.allowed {
            Allowed::Whole(range) => range.contains(number),
            _ => true,
        });
        if number.is_none() {
            self.refuse(setting, "is not a whole number in the allowed range");
        }
        number
    }

    /// The same for a number of seconds.
    pub(super) fn seconds_if_given(&mut self, setting: &Setting) -> Option<Duration> {
        self.whole_if_given(setting).map(|seconds| Duration::from_secs(seconds.into()))
    }

    /// One of the setting's words; the default if none is given.
    pub(super) fn word(&mut self, setting: &Setting) -> &'static str {
        self.word_if_given(setting).unwrap_or_else(|| default_of(setting))
    }

    /// One of the setting's words, of a setting whose default depends on others.
    pub(super) fn word_if_given(&mut self, setting: &Setting) -> Option<&'static str> {
        let given = self.text(setting)?;
        let word = match setting.allowed {
            Allowed::OneOf(words) => {
                words.iter().find(|word| word.eq_ignore_ascii_case(given)).copied()
            }
            _ => None,
        };
        if word.is_none() {
            self.refuse(setting, "is not allowed");
        }
        word
    }

    /// Notes that a required setting has no value.
    pub(super) fn require(&mut self, setting: &Setting, problem: &str) {
        self.refuse(setting, problem);
        self.missing.extend(self.problems.last().cloned());
    }

    /// Notes that the setting's value needs another setting, which has none.
    pub(super) fn require_other(&mut self, setting: &Setting, problem: &str) {
        self.complain(setting, &problem);
        self.missing.extend(self.problems.last().cloned());
    }

    /// Notes what is wrong with the value of a setting.
    pub(super) fn refuse(&mut self, setting: &Setting, problem: &str) {
        self.refuse_within(setting, problem, &setting.range(), setting.example);
    }

    /// The same for a value whose range depends on other settings.
    pub(super) fn refuse_within(
        &mut self,
        setting: &Setting,
        problem: &str,
        range: &str,
        example: &str,
    ) {
        if self.has_secret_as_name(setting) {
            return; // It was refused on arrival.
        }
        let value = match (self.text(setting), setting.default) {
            (Some(value), _) if self.shows(setting) => format!("{value:?} "),
            (Some(_), _) => "the value (not shown) ".to_owned(),
            (None, WhenUnset::Value(value)) => format!("the default {value} "),
            (None, WhenUnset::Described(_)) => String::new(),
        };
        let name = setting.name;
        self.problems.push(format!(
            "{name}: {value}{problem}; allowed: {range}; for example {name}={example}"
        ));
    }

    /// Whether a problem may repeat the value.
    pub(super) fn shows(&self, setting: &Setting) -> bool {
        self.text(setting).is_none_or(|value| may_be_shown(setting, value))
    }

    /// Records a problem whose text already names the allowed values.
    pub(super) fn complain(&mut self, setting: &Setting, problem: &dyn fmt::Display) {
        self.problems.push(format!("{}: {problem}", setting.name));
    }

    /// Notes a malformed region or endpoint.
    pub(super) fn check_aws(&mut self) {
        self.problems.extend(aws::problems(&self.aws));
    }

    pub(super) fn finish(self) -> Result<(), SettingsError> {
        let Self { problems, missing, .. } = self;
        if problems.is_empty() { Ok(()) } else { Err(SettingsError { problems, missing }) }
    }
}

fn is_known(name: &str) -> bool {
    name == table::PLAIN_DATABASE_URL.name || table::ALL.iter().any(|known| known.name == name)
}

/// Hides a value that may be a misplaced secret: a connection URL, a part of one, or a text that
/// mentions a password.
fn may_be_shown(setting: &Setting, value: &str) -> bool {
    const SIGNS: [&str; 4] = ["@", "password", "postgres://", "postgresql://"];
    let value = value.to_ascii_lowercase();
    !setting.is_secret && !SIGNS.iter().any(|sign| value.contains(sign))
}

fn default_of(setting: &Setting) -> &'static str {
    match setting.default {
        WhenUnset::Value(value) => value,
        WhenUnset::Described(_) => "",
    }
}

fn suggestion(name: &str) -> String {
    let nearest = table::ALL.iter().min_by_key(|known| strsim::levenshtein(known.name, name));
    match nearest {
        Some(known) if strsim::levenshtein(known.name, name) <= 5 => {
            format!("did you mean {}?", known.name)
        }
        _ => "docs/reference/settings.md lists all settings".to_owned(),
    }
}
