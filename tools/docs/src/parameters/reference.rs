//! `docs/reference/parameters.md`, in the groups that the `CloudFormation` console shows.

use super::text::camel_case;
use super::{Limit, Parameter, Parameters, SOURCE};
use crate::markdown::{self, code, code_list, table};

const INTRO: &str = "# CloudFormation template parameters

The [guide to deploying](../deploying/deploy.md) shows how to set these. The [CDK construct](../../infra/cdk/README.md) has a prop for each, plus `code` and `tags`.
Its on/off props are booleans and its lists are arrays. Terraform variables are in snake case.";

pub(crate) fn page(parameters: &Parameters) -> String {
    let mut blocks = vec![INTRO.to_owned()];
    for group in &parameters.groups {
        let rows = group.parameters.iter().map(row);
        blocks.push(format!("## {}", group.label));
        blocks.push(table(["Parameter", "CDK prop", "Meaning", "Default", "Allowed"], rows));
    }
    markdown::page(SOURCE, &blocks)
}

fn row(parameter: &Parameter) -> [String; 5] {
    let Parameter { name, description, .. } = parameter;
    let default = match &parameter.default {
        None => "**required**".to_owned(),
        Some(_) if parameter.is_empty_by_default() => "empty".to_owned(),
        Some(value) => code(&value.to_string()),
    };
    let allowed = match &parameter.limit {
        Limit::OneOf(values) => code_list(values.iter().map(ToString::to_string)),
        Limit::Range { min, max: Some(max) } => format!("{min} to {max}"),
        Limit::Range { min, max: None } => format!("{min} or more"),
        Limit::None | Limit::Length { .. } | Limit::Pattern(_) => String::new(),
    };
    [code(name), code(&camel_case(name)), description.clone(), default, allowed]
}
