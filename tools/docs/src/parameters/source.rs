//! Reads `infra/parameters.yaml`. The comment at its top explains the keys.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::Context;
use saphyr::{LoadableYamlNode, Yaml};
use serde::Deserialize;

use crate::yaml::{Ordered, deserialize, members, text};

pub(super) struct File {
    pub(super) groups: Ordered<Ordered<Entry>>,
    pub(super) cdk_only: String,
    pub(super) terraform_only: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct Entry {
    pub(super) setting: Option<String>,
    #[serde(rename = "Type")]
    pub(super) kind: Option<Type>,
    pub(super) description: Option<String>,
    #[serde(default)]
    pub(super) replace: BTreeMap<String, String>,
    pub(super) add: Option<String>,
    pub(super) default: Option<Scalar>,
    pub(super) min_value: Option<u32>,
    pub(super) max_value: Option<u32>,
    pub(super) min_length: Option<u32>,
    pub(super) max_length: Option<u32>,
    pub(super) allowed_values: Option<Vec<Scalar>>,
    pub(super) allowed_pattern: Option<String>,
    #[serde(default)]
    pub(super) cdk: CdkOptions,
    #[serde(default)]
    pub(super) terraform: TerraformOptions,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct CdkOptions {
    pub(super) replace: BTreeMap<String, String>,
    pub(super) add: Option<String>,
    #[serde(rename = "Type")]
    pub(super) kind: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct TerraformOptions {
    pub(super) replace: BTreeMap<String, String>,
    pub(super) add: Option<String>,
    #[serde(rename = "Type")]
    pub(super) kind: Option<String>,
    pub(super) default: Option<String>,
    pub(super) arn_of: Option<String>,
    pub(super) pattern_in_words: Option<String>,
    pub(super) validations: Vec<Validation>,
    pub(super) skip_limits: bool,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(super) struct Validation {
    pub(super) condition: String,
    pub(super) message: String,
}

/// The variants have `CloudFormation`'s names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub(super) enum Type {
    String,
    Number,
    CommaDelimitedList,
}

#[derive(Clone, Deserialize)]
#[serde(untagged, expecting = "expected a whole number or a text; put true and false in quotes")]
pub(super) enum Scalar {
    Number(u32),
    Text(String),
}

impl fmt::Display for Scalar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Text(text) => text.fmt(f),
        }
    }
}

pub(super) fn read(yaml: &str) -> anyhow::Result<File> {
    let documents = Yaml::load_from_str(yaml)?;
    let document = documents.first().context("the file is empty")?;
    let section = |key| document.as_mapping_get(key).with_context(|| format!("{key} is missing"));
    let mut groups = Vec::new();
    for (label, group) in members(section("Groups")?)? {
        let mut entries = Vec::new();
        for (name, entry) in members(group).context(label.clone())? {
            let entry = deserialize(entry).context(name.clone())?;
            entries.push((name, entry));
        }
        groups.push((label, entries));
    }
    Ok(File {
        groups,
        cdk_only: text(section("CdkOnly")?)?,
        terraform_only: text(section("TerraformOnly")?)?,
    })
}
