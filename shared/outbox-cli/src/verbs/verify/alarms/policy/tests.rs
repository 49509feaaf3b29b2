use serde_json::{Value, json};

use super::{Decision, ServiceCall};

const CALL: ServiceCall<'static> = ServiceCall {
    service: "cloudwatch.amazonaws.com",
    source_arn: "arn:aws:cloudwatch:eu-west-1:111122223333:alarm:shop-dead-messages",
    action: "sns:Publish",
    resource: "arn:aws:sns:eu-west-1:111122223333:alarms",
};

/// A statement about every call, except for these elements.
fn statement(effect: &str, elements: &Value) -> Value {
    let mut statement = json!({"Effect": effect, "Principal": "*", "Action": "*", "Resource": "*"});
    for (name, value) in elements.as_object().unwrap() {
        statement.as_object_mut().unwrap().remove(name.trim_start_matches("Not"));
        statement[name] = value.clone();
    }
    statement
}

fn decide(statements: &Value) -> Decision {
    CALL.decide(&json!({"Statement": statements}).to_string())
}

/// Tries the elements in a grant, and in a denial beside a grant. `None` stands for unknown.
fn assert_applies(elements: &Value, expected: Option<bool>) {
    let as_grant = decide(&statement("Allow", elements));
    let as_denial = decide(&json!([statement("Allow", &json!({})), statement("Deny", elements)]));
    let applies = match (as_grant, as_denial) {
        (Decision::Allowed, Decision::Denied) => Some(true),
        (Decision::NotAllowed, Decision::Allowed) => Some(false),
        (Decision::Unknown(_), Decision::Unknown(_)) => None,
        decisions => panic!("{elements}: {decisions:?}"),
    };
    assert_eq!(applies, expected, "{elements}");
}

#[test]
fn a_statement_applies_by_its_principal_action_and_resource() {
    for (elements, applies) in [
        (json!({"Principal": {"AWS": "*"}}), true),
        (json!({"Principal": {"Service": ["s3.amazonaws.com", CALL.service]}}), true),
        (json!({"Principal": {"Service": "events.amazonaws.com"}}), false),
        (json!({"Principal": {"AWS": "arn:aws:iam::111122223333:root"}}), false),
        (json!({"NotPrincipal": {"AWS": "111122223333"}}), true),
        (json!({"NotPrincipal": {"Service": CALL.service}}), false),
        (json!({"Action": ["SNS:Subscribe", "SNS:Pub*"]}), true),
        (json!({"Action": "sns:Subscribe"}), false),
        (json!({"NotAction": "sns:Publish"}), false),
        (json!({"Resource": "arn:aws:sns:*:*:alarm?"}), true),
        (json!({"Resource": "arn:aws:sns:*:*:Alarms"}), false),
        (json!({"NotResource": CALL.resource}), false),
    ] {
        assert_applies(&elements, Some(applies));
    }
}

#[test]
fn a_policy_condition_evaluates_to_true_false_or_unknown() {
    let (yes, no) = (Some(true), Some(false));
    for (operator, key, wanted, applies) in [
        ("StringEquals", "AWS:SourceOwner", json!("111122223333"), yes),
        ("StringEquals", "aws:SourceAccount", json!("444455556666"), no),
        ("StringNotEquals", "aws:SourceAccount", json!(["1", "111122223333"]), no),
        ("StringEquals", "aws:SourceArn", json!("arn:aws:cloudwatch:*"), no),
        ("StringLike", "aws:SourceArn", json!("arn:aws:cloudwatch:*"), yes),
        ("ArnEquals", "aws:SourceArn", json!("arn:aws:cloudwatch:*:*:alarm:shop-*"), yes),
        ("ArnLike", "aws:SourceArn", json!("arn:aws:cloudwatch:*:*:shop-*"), no),
        ("ArnNotLikeIfExists", "aws:SourceArn", json!("arn:aws:s3:::*"), yes),
        ("Bool", "aws:SecureTransport", json!("false"), no),
        ("BoolIfExists", "aws:PrincipalIsAWSService", json!(true), yes),
        ("StringEquals", "aws:PrincipalOrgID", json!("o-1"), no),
        ("StringEqualsIfExists", "aws:PrincipalOrgID", json!("o-1"), yes),
        ("StringNotEquals", "aws:SourceVpce", json!("vpce-1"), yes),
        ("ForAllValues:StringEquals", "aws:SourceVpce", json!("vpce-1"), yes),
        ("ForAnyValue:StringNotEquals", "aws:SourceVpce", json!("vpce-1"), no),
        ("Null", "aws:SourceAccount", json!("false"), yes),
        ("Null", "aws:SourceVpc", json!("false"), no),
        ("StringEquals", "aws:SourceOrgID", json!("o-1"), None),
        ("StringEquals", "aws:SourceAccount", json!("${aws:ResourceAccount}"), None),
        ("NumericEquals", "aws:SourceAccount", json!(1), None),
        ("ArnLike", "aws:SourceArn", json!("arn:aws:cloudwatch"), None),
    ] {
        assert_applies(&json!({"Condition": {operator: {key: wanted}}}), applies);
    }
}

#[test]
fn an_unknown_policy_condition_is_ignored_if_it_cannot_change_the_decision() {
    let mut unknown = json!({"Condition": {"StringEquals": {"aws:SourceOrgID": "o-1"}}});
    let grants = json!([statement("Allow", &unknown), statement("Allow", &json!({}))]);
    assert_eq!(decide(&grants), Decision::Allowed);
    assert_eq!(decide(&statement("Deny", &unknown)), Decision::NotAllowed);
    unknown["Condition"]["StringEquals"]["aws:SourceAccount"] = json!("444455556666");
    assert_applies(&unknown, Some(false));
    assert!(matches!(CALL.decide(""), Decision::Unknown(_)));
}
