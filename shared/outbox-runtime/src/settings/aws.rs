//! Checks the region and the endpoints that the AWS SDK reads from the environment.
//!
//! The SDK accepts anything at first and then fails every request, or panics on an empty endpoint.
//! It reads the endpoints itself, so they can't be trimmed here.

use std::collections::BTreeMap;

use url::Url;

use crate::settings::value::unwrapped;

/// The first one that is set counts.
const REGIONS: [&str; 2] = ["AWS_REGION", "AWS_DEFAULT_REGION"];

/// Suffixes of `AWS_ENDPOINT_URL` for the services that the programs call.
const SERVICES: [&str; 9] = [
    "",
    "_EVENTBRIDGE",
    "_EVENTBRIDGEV2",
    "_LAMBDA",
    "_S3",
    "_SECRETS_MANAGER",
    "_SNS",
    "_SQS",
    "_STS",
];

const IGNORE: &str = "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS";

pub(super) fn is_checked(name: &str) -> bool {
    REGIONS.contains(&name) || name == IGNORE || is_endpoint(name)
}

/// One line for each bad variable. No value is shown, because a URL may hold a password.
pub(crate) fn problems(vars: &BTreeMap<String, String>) -> Vec<String> {
    let mut problems = Vec::new();
    if let Some((name, region)) = REGIONS.iter().find_map(|name| vars.get_key_value(*name))
        && !unwrapped(region).chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c))
    {
        problems.push(format!(
            "{name}: the value is not a region; allowed: letters, digits and hyphens, with no \
             comment after them; for example {name}=eu-west-1"
        ));
    }

    if vars.get(IGNORE).is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return problems;
    }
    for (name, url) in vars {
        // Templates leave the variable of an unused service empty.
        let is_unused = url.is_empty() && name != "AWS_ENDPOINT_URL";
        if is_endpoint(name) && !is_unused && !is_plain_url(url) {
            problems.push(format!(
                "{name}: the value is empty or not a valid URL; allowed: unset, or an http or https \
                 URL without quotes, spaces or a line end; for example \
                 {name}=http://localhost:4566"
            ));
        }
    }
    problems
}

fn is_endpoint(name: &str) -> bool {
    name.strip_prefix("AWS_ENDPOINT_URL").is_some_and(|service| SERVICES.contains(&service))
}

fn is_plain_url(url: &str) -> bool {
    url.chars().all(|c| c.is_ascii_graphic() && !"\"'".contains(c))
        && url.contains("://")
        && Url::parse(url).is_ok_and(|url| ["http", "https"].contains(&url.scheme()))
}
