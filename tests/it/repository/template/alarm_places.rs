//! Every alarm of the SAM template must be named in several other files.
//!
//! If you add an alarm, this test fails and lists the files to update. It only looks for names.
//! Other checks compare the alarms' definitions.

use super::alarms::{metric_of, name_of};
use super::prometheus::ONLY_ON_LAMBDA;
use super::{resources, template};
use crate::repository::markdown::page;

/// A file, what it needs for an alarm, and the text that shows that it has it.
type Place = (&'static str, &'static str, String);

/// An alarm on one of our own metrics also needs a test that fires it. An alarm that isn't specific
/// to Lambda also needs a Prometheus rule.
#[test]
fn every_alarm_is_named_in_the_dashboard_terraform_cdk_outbox_verify_and_the_manual() {
    let mut missing = Vec::new();
    for (id, alarm) in resources(&template(), "AWS::CloudWatch::Alarm") {
        let name = name_of(&alarm);
        let mut places = places_of_every_alarm(&id, name);
        if metric_of(&alarm)["Namespace"]["Ref"] == "MetricsNamespace" {
            let file = "tests/it/function/lean_metrics.rs";
            places.push((file, "a case that fires it", format!("\"{id}\"")));
        }
        if !ONLY_ON_LAMBDA.contains(&name) {
            places.extend(places_for_the_service(&id));
        }
        for (file, need, text) in places {
            if !has_whole(&page(file), &text) {
                missing.push(format!("{name}: {file} lacks {need}: {text}"));
            }
        }
    }
    assert!(
        missing.is_empty(),
        "see \"Add an alarm\" in contributing/recipes.md\n{}",
        missing.join("\n")
    );
}

fn places_of_every_alarm(id: &str, name: &str) -> Vec<Place> {
    let (kind, label) = ("aws_cloudwatch_metric_alarm", name.replace('-', "_"));
    vec![
        ("infra/template.yaml", "its ARN on the dashboard", format!("${{{id}.Arn}}")),
        ("infra/terraform/alarms.tf", "its resource", format!("\"{kind}\" \"{label}\"")),
        ("infra/terraform/alarms.tf", "its ARN in alarm_arns", format!("{kind}.{label}")),
        (
            "infra/cdk/template.json",
            "its copy (make check-infra ONLY=cdk UPDATE=1)",
            format!("\"{id}\""),
        ),
        ("shared/outbox-cli/src/verbs/verify/alarms.rs", "its name", format!("\"{name}\"")),
        ("docs/operations.md", "a link to its section", format!("(#{name})")),
    ]
}

fn places_for_the_service(id: &str) -> Vec<Place> {
    let alert = format!("Outbox{}", id.trim_end_matches("Alarm"));
    vec![
        ("examples/service/alerts.yaml", "its Prometheus rule", alert.clone()),
        ("tests/examples/service/alerts.yaml", "a test of that rule", alert.clone()),
        ("docs/deploying/service.md", "a row for that rule", alert),
    ]
}

/// Whether `text` occurs in `contents`, and not only as the start of a longer name.
fn has_whole(contents: &str, text: &str) -> bool {
    let continues_a_name = |c: char| c.is_alphanumeric() || c == '_';
    contents.split(text).skip(1).any(|rest| !rest.starts_with(continues_a_name))
}
