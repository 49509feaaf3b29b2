//! Makes destinations of the samples, and has the relay judge each.

use std::collections::BTreeMap;

use anyhow::{Context, ensure};
use outbox::Destinations;
use saphyr::{LoadableYamlNode, Yaml};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{NAME, Rules};
use crate::yaml::deserialize;

pub(crate) const SOURCE: &str = "tests/template/destination-samples.yaml";

const SAMPLES: &str = include_str!("../../../../tests/template/destination-samples.yaml");

type Options = BTreeMap<String, Value>;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Samples {
    targets: BTreeMap<String, String>,
    pairs: BTreeMap<String, Vec<Value>>,
    values: Vec<Values>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Values {
    option: String,
    #[serde(default)]
    with: Options,
    #[serde(rename = "values")]
    all: Vec<Value>,
}

#[derive(Serialize)]
struct Verdict<'a> {
    name: &'a str,
    options: &'a Options,
    /// The labels of the targets with which the relay starts.
    accepted: Vec<&'a str>,
}

/// The first line has the targets, and each other line a verdict.
pub(crate) fn lines(rules: &Rules) -> anyhow::Result<String> {
    let documents = Yaml::load_from_str(SAMPLES)?;
    let samples: Samples = deserialize(documents.first().context("the file is empty")?)?;
    for name in rules.options.iter().map(|option| &option.name) {
        ensure!(name == "target" || samples.pairs.contains_key(name), "add {name} to Pairs");
    }
    let mut lines = vec![serde_json::to_string(&samples.targets)?];
    for mut options in samples.pairs().into_iter().chain(samples.values()) {
        let name = options.remove(NAME);
        let name = name.as_ref().and_then(Value::as_str).unwrap_or("orders");
        let accepted = samples.targets.iter().filter(|(_, target)| starts(name, target, &options));
        let accepted = accepted.map(|(label, _)| label.as_str()).collect();
        lines.push(serde_json::to_string(&Verdict { name, options: &options, accepted })?);
    }
    Ok(lines.join("\n") + "\n")
}

fn starts(name: &str, target: &str, options: &Options) -> bool {
    let mut destination = options.clone();
    destination.entry("target".to_owned()).or_insert(target.into());
    Destinations::shared_from_json(&json!({ name: destination }).to_string()).is_ok()
}

impl Samples {
    fn pairs(&self) -> Vec<Options> {
        let singles: Vec<(String, Value)> = (self.pairs.iter())
            .flat_map(|(option, values)| values.iter().map(|it| (option.clone(), it.clone())))
            .collect();
        let mut pairs = Vec::new();
        for first in &singles {
            // A value that is paired with itself stands alone.
            let seconds = singles.iter().filter(|second| *second == first || second.0 > first.0);
            pairs.extend(seconds.map(|second| Options::from([first.clone(), second.clone()])));
        }
        pairs
    }

    fn values(&self) -> impl Iterator<Item = Options> {
        self.values.iter().flat_map(|Values { option, with, all }| {
            all.iter().map(|value| {
                let mut options = with.clone();
                options.insert(option.clone(), repeated(value).unwrap_or_else(|| value.clone()));
                options
            })
        })
    }
}

/// Turns `a{x*3}b` into `axxxb`.
fn repeated(value: &Value) -> Option<Value> {
    let (before, rest) = value.as_str()?.split_once('{')?;
    let (repetition, after) = rest.split_once('}')?;
    let (letter, count) = repetition.split_once('*')?;
    Some(format!("{before}{}{after}", letter.repeat(count.parse().ok()?)).into())
}
