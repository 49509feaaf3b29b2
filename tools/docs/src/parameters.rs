//! `docs/parameters.md`, in the groups that the `CloudFormation` console shows.

use anyhow::Context;
use saphyr::{LoadableYamlNode, Yaml};

use crate::markdown::{self, code, code_list, table};

const INTRO: &str = "# Template parameters

[deploy.md](deploy.md) shows how to set these. The [CDK construct](../infra/cdk/README.md) has a prop for each, plus `code` and `tags`.
Its on/off props are booleans and its lists are arrays. Terraform variables are in snake case.";

pub(crate) fn page(template: &str) -> anyhow::Result<String> {
    let documents = Yaml::load_from_str(template)?;
    let template = documents.first().context("the file is empty")?;
    let groups = &template["Metadata"]["AWS::CloudFormation::Interface"]["ParameterGroups"];
    let mut blocks = vec![INTRO.to_owned()];
    for group in items(groups) {
        let names = items(&group["Parameters"]).map(text);
        let rows = names.map(|name| row(&name, &template["Parameters"][name.as_str()]));
        blocks.push(format!("## {}", text(&group["Label"]["default"])));
        blocks.push(table(["Parameter", "CDK prop", "Meaning", "Default", "Allowed"], rows));
    }
    Ok(markdown::page("infra/template.yaml", &blocks))
}

fn row(name: &str, parameter: &Yaml<'_>) -> [String; 5] {
    let field = |key| parameter.as_mapping_get(key);
    // `make check-cdk` holds the props to this rule.
    let prop = name[..1].to_lowercase() + &name[1..];
    let default = match field("Default").map(text).as_deref() {
        None => "**required**".to_owned(),
        Some("") => "empty".to_owned(),
        Some(value) => code(value),
    };
    let allowed = match (field("AllowedValues"), field("MinValue"), field("MaxValue")) {
        (Some(values), ..) => code_list(items(values).map(text)),
        (_, Some(min), Some(max)) => format!("{} to {}", text(min), text(max)),
        (_, Some(min), None) => format!("{} or more", text(min)),
        _ => String::new(),
    };
    [code(name), code(&prop), text(&parameter["Description"]), default, allowed]
}

fn items<'a, 'input>(list: &'a Yaml<'input>) -> impl Iterator<Item = &'a Yaml<'input>> {
    list.as_vec().into_iter().flatten()
}

fn text(value: &Yaml<'_>) -> String {
    match (value.as_str(), value.as_integer()) {
        (Some(text), _) => text.to_owned(),
        (_, Some(number)) => number.to_string(),
        _ => panic!("expected a string or a whole number in the template, found {value:?}"),
    }
}
