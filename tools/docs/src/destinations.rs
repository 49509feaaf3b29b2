//! The rules for destinations, as the three ways to deploy follow them. The comments in
//! `infra/destinations.yaml` explain the keys.
//!
//! The deploy command and the CDK read them as JSON. `terraform` turns them into validations, and
//! `verdicts` makes their tests' cases.

pub(crate) mod terraform;
pub(crate) mod verdicts;

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use saphyr::{LoadableYamlNode, Yaml};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::yaml::{Ordered, deserialize, members};

pub(crate) const SOURCE: &str = "infra/destinations.yaml";

const VALUES: &str = include_str!("../../../infra/destinations.yaml");
const CONFLICTS: &str =
    include_str!("../../../shared/outbox/src/destinations/given/conflicts.json");

/// A rule's `option` for the destination's own name.
const NAME: &str = "name";

#[derive(Serialize)]
pub(crate) struct Rules {
    generated: String,
    options: Vec<DestinationOption>,
    targets: BTreeMap<String, String>,
    #[serde(rename = "rules")]
    all: Vec<Rule>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct DestinationOption {
    #[serde(skip_deserializing)]
    name: String,
    #[serde(rename = "type")]
    kind: Type,
    #[serde(skip_serializing_if = "Option::is_none")]
    default: Option<Value>,
    example: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
enum Type {
    String,
    Number,
    Bool,
    List,
}

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
struct Rule {
    option: String,
    /// Null for an option that must not be given.
    when: BTreeMap<String, Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    matches: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    except: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    as_written: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    min: Option<u32>,
    /// A number, or the name of an option.
    #[serde(skip_serializing_if = "Option::is_none")]
    max: Option<Value>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    units: BTreeMap<String, u64>,
    /// Completes "the target is". Only a conflict has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    problem: Option<String>,
    allowed: String,
}

impl Rules {
    pub(crate) fn read() -> anyhow::Result<Self> {
        let documents = Yaml::load_from_str(VALUES)?;
        let document = documents.first().context("the file is empty")?;
        let section =
            |key| document.as_mapping_get(key).with_context(|| format!("{key} is missing"));

        let mut options = Vec::new();
        for (name, option) in members(section("Options")?)? {
            let option = deserialize(option).context(name.clone())?;
            options.push(DestinationOption { name, ..option });
        }
        let mut patterns = Patterns::default();
        for (name, pattern) in members(section("Patterns")?)? {
            let pattern = patterns.expand(&deserialize(pattern)?)?;
            patterns.0.push((name, pattern));
        }
        let mut rules = Self {
            generated: format!("Edit {SOURCE}, then run make docs."),
            options,
            targets: deserialize(section("Targets")?)?,
            all: serde_json::from_str(CONFLICTS)?,
        };
        for entry in deserialize::<Vec<BTreeMap<String, Value>>>(section("Rules")?)? {
            rules.add(entry, &patterns)?;
        }
        rules.check_conditions()?;
        Ok(rules)
    }

    pub(crate) fn json(&self) -> anyhow::Result<String> {
        Ok(serde_json::to_string_pretty(self)? + "\n")
    }

    /// Adds a rule for each of the entry's options.
    fn add(
        &mut self,
        mut entry: BTreeMap<String, Value>,
        patterns: &Patterns,
    ) -> anyhow::Result<()> {
        let names = entry.remove("options").context("a rule needs options")?;
        let without = entry.remove("without").map(serde_json::from_value::<String>).transpose()?;
        for key in ["matches", "except"] {
            if let Some(pattern) = entry.get_mut(key) {
                *pattern = patterns.expand(pattern)?.into();
            }
        }
        let mut rule: Rule = serde_json::from_value(entry.into_iter().collect())?;
        rule.when.extend(without.map(|option| (option, Value::Null)));
        rule.units = (rule.units.iter())
            .flat_map(|(units, millis)| units.split(' ').map(|unit| (unit.to_owned(), *millis)))
            .collect();
        for option in serde_json::from_value::<Vec<String>>(names)? {
            let example = if option == NAME { "orders" } else { &self.option(&option)?.example };
            let allowed = format!("{}; for example: {example}", rule.allowed);
            self.all.push(Rule { option, allowed, ..rule.clone() });
        }
        Ok(())
    }

    /// A rule with a misspelt name would never apply.
    fn check_conditions(&self) -> anyhow::Result<()> {
        for rule in &self.all {
            for name in rule.when.keys().chain([&rule.option]) {
                let is_known =
                    name == NAME || self.targets.contains_key(name) || self.option(name).is_ok();
                ensure!(is_known, "a rule for {} names {name}, which is unknown", rule.option);
            }
        }
        Ok(())
    }

    fn option(&self, name: &str) -> anyhow::Result<&DestinationOption> {
        let found = self.options.iter().find(|option| option.name == name);
        found.with_context(|| format!("{name} is not in Options"))
    }
}

#[derive(Default)]
struct Patterns(Ordered<String>);

impl Patterns {
    /// Joins a list's alternatives, and replaces each `<NAME>`.
    fn expand(&self, given: &Value) -> anyhow::Result<String> {
        let alternatives = match given {
            Value::String(pattern) => vec![pattern.clone()],
            list => serde_json::from_value(list.clone())?,
        };
        let replace = |text: String, (name, pattern): &(String, String)| {
            text.replace(&format!("<{name}>"), &format!("({pattern})"))
        };
        Ok(self.0.iter().fold(alternatives.join("|"), replace))
    }
}
