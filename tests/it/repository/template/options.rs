//! The relay validates destination options like the deploy script, the CDK construct and the
//! Terraform module. All four are tested with the same file of cases.

use outbox::Destinations;
use serde_json::{Value, json};

#[test]
fn the_relay_accepts_and_refuses_the_same_options_as_the_deployments() {
    let text = include_str!("../../../../tests/template/destination-options.json");
    for case in serde_json::from_str::<Vec<Value>>(text).unwrap() {
        for verdict in ["accepted", "refused"] {
            for value in case[verdict].as_array().unwrap() {
                let mut destination = case["destination"].clone();
                destination[case["option"].as_str().unwrap()] = value.clone();
                let read = Destinations::from_json(&json!({ "orders": destination }).to_string());
                assert_eq!(read.is_ok(), verdict == "accepted", "{destination}: {read:?}");
            }
        }
    }
}
