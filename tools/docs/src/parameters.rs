//! The deploy parameters: `infra/parameters.yaml`, completed from the settings table.
//!
//! `source` reads the file. `template`, `cdk`, `terraform` and `reference` each write one result.

pub(crate) mod cdk;
pub(crate) mod reference;
mod source;
pub(crate) mod template;
pub(crate) mod terraform;
mod text;

use anyhow::{Context, bail, ensure};
use outbox_runtime::settings::{self, Allowed, Setting, WhenUnset};

use crate::destinations::{self, Rules};
use source::{CdkOptions, Entry, Scalar, TerraformOptions, Type, Validation};

pub(crate) const SOURCE: &str = "infra/parameters.yaml";

pub(crate) struct Parameters {
    groups: Vec<Group>,
    /// TypeScript for the props that are not parameters.
    cdk_only: String,
    /// HCL for the variables that are not parameters.
    terraform_only: String,
}

/// A heading in the `CloudFormation` console, with its parameters.
struct Group {
    label: String,
    parameters: Vec<Parameter>,
}

struct Parameter {
    name: String,
    /// The setting that it mirrors.
    setting: Option<&'static str>,
    kind: Type,
    /// Has the names of parameters in backticks.
    description: String,
    /// `None` if the parameter is required.
    default: Option<Scalar>,
    limit: Limit,
    cdk: CdkOptions,
    terraform: TerraformOptions,
}

/// The values that a parameter accepts.
enum Limit {
    None,
    Range { min: u32, max: Option<u32> },
    Length { min: u32, max: Option<u32> },
    OneOf(Vec<Scalar>),
    Pattern(String),
}

impl Parameters {
    pub(crate) fn read(yaml: &str, rules: &Rules) -> anyhow::Result<Self> {
        let file = source::read(yaml)?;
        let mut groups = Vec::new();
        for (label, entries) in file.groups {
            let mut parameters = Vec::new();
            for (name, mut entry) in entries {
                if name == "Destinations" {
                    add_rules(&mut entry.terraform, rules);
                }
                parameters.push(Parameter::new(&name, entry).context(name)?);
            }
            groups.push(Group { label, parameters });
        }
        let parameters =
            Self { groups, cdk_only: file.cdk_only, terraform_only: file.terraform_only };
        parameters.check_mentions()?;
        Ok(parameters)
    }

    fn all(&self) -> impl Iterator<Item = &Parameter> {
        self.groups.iter().flat_map(|group| &group.parameters)
    }

    /// Fails if a text names a parameter that doesn't exist.
    fn check_mentions(&self) -> anyhow::Result<()> {
        for parameter in self.all() {
            let texts =
                [&parameter.description, &parameter.cdk_text()?, &parameter.terraform_text()?];
            for name in texts.into_iter().flat_map(|text| text::mentions(text)) {
                let exists = self.all().any(|other| other.name == name);
                ensure!(exists, "{} mentions `{name}`, which is not a parameter", parameter.name);
            }
        }
        Ok(())
    }
}

impl Parameter {
    fn new(name: &str, entry: Entry) -> anyhow::Result<Self> {
        let setting = entry.setting.as_deref().map(find_setting).transpose()?;
        let text = match (setting, &entry.description) {
            (Some(setting), None) => setting.about,
            (None, Some(description)) => description,
            _ => bail!("give either Setting or Description"),
        };
        let limit = match (own_limit(&entry)?, setting) {
            (Some(limit), _) => limit,
            (None, Some(setting)) => limit_of(setting),
            (None, None) => Limit::None,
        };
        Ok(Self {
            name: name.to_owned(),
            setting: setting.map(|setting| setting.name),
            kind: entry.kind.or(setting.map(type_of)).context("give a Type")?,
            description: text::reword(text, &entry.replace, entry.add.as_deref())?,
            default: entry.default.or(setting.and_then(default_of)),
            limit,
            cdk: entry.cdk,
            terraform: entry.terraform,
        })
    }

    /// Whether the template accepts just off and on, or false and true.
    fn is_switch(&self) -> bool {
        let Limit::OneOf(values) = &self.limit else { return false };
        let mut words: Vec<String> = values.iter().map(Scalar::to_string).collect();
        words.sort();
        words == ["off", "on"] || words == ["false", "true"]
    }

    fn is_on_by_default(&self) -> bool {
        matches!(&self.default, Some(Scalar::Text(word)) if word == "on" || word == "true")
    }

    fn is_empty_by_default(&self) -> bool {
        matches!(&self.default, Some(Scalar::Text(text)) if text.is_empty())
    }

    fn cdk_text(&self) -> anyhow::Result<String> {
        let text = text::reword(&self.description, &self.cdk.replace, self.cdk.add.as_deref());
        let text = text.with_context(|| format!("{}: Cdk", self.name))?;
        Ok(self.outside_template(&text))
    }

    fn terraform_text(&self) -> anyhow::Result<String> {
        let options = &self.terraform;
        let text = text::reword(&self.description, &options.replace, options.add.as_deref());
        let text = text.with_context(|| format!("{}: Terraform", self.name))?;
        Ok(self.outside_template(&text))
    }

    /// Fills in `{default}`. Where the template takes an empty text, the other tools take no value.
    fn outside_template(&self, text: &str) -> String {
        let mut text = text.to_owned();
        if let Some(default) = &self.default {
            text = text.replace("{default}", &default.to_string());
        }
        if self.kind == Type::String {
            text = text.replace("If empty,", "If unset,");
        }
        text
    }
}

fn add_rules(options: &mut TerraformOptions, rules: &Rules) {
    let validations = destinations::terraform::validations(rules);
    options
        .validations
        .extend(validations.map(|(condition, message)| Validation { condition, message }));
}

fn own_limit(entry: &Entry) -> anyhow::Result<Option<Limit>> {
    ensure!(entry.max_value.is_none() || entry.min_value.is_some(), "MaxValue needs MinValue");
    ensure!(entry.max_length.is_none() || entry.min_length.is_some(), "MaxLength needs MinLength");
    let limits = [
        entry.min_value.map(|min| Limit::Range { min, max: entry.max_value }),
        entry.min_length.map(|min| Limit::Length { min, max: entry.max_length }),
        entry.allowed_values.clone().map(Limit::OneOf),
        entry.allowed_pattern.clone().map(Limit::Pattern),
    ];
    let mut given = limits.into_iter().flatten();
    let limit = given.next();
    ensure!(given.next().is_none(), "give only one kind of limit");
    Ok(limit)
}

fn find_setting(name: &str) -> anyhow::Result<&'static Setting> {
    let found = settings::all().iter().find(|setting| setting.name == name);
    found.copied().with_context(|| format!("{name} is not in the settings table's SECTIONS"))
}

fn type_of(setting: &Setting) -> Type {
    match setting.allowed {
        Allowed::Whole(_) => Type::Number,
        Allowed::OneOf(_) | Allowed::Text(_) => Type::String,
    }
}

fn limit_of(setting: &Setting) -> Limit {
    match &setting.allowed {
        Allowed::Whole(range) => Limit::Range { min: *range.start(), max: Some(*range.end()) },
        Allowed::OneOf(words) => {
            Limit::OneOf(words.iter().map(|word| Scalar::Text((*word).to_owned())).collect())
        }
        Allowed::Text(_) => Limit::None,
    }
}

fn default_of(setting: &Setting) -> Option<Scalar> {
    let WhenUnset::Value(value) = setting.default else { return None };
    Some(match value.parse() {
        Ok(number) if type_of(setting) == Type::Number => Scalar::Number(number),
        _ => Scalar::Text(value.to_owned()),
    })
}
