//! The template's IAM roles and policies.
//!
//! A *source* is one of many outboxes that a relay serves.

use serde_json::{Value, json};

use super::{attribute, functions, resources, template};

/// These actions don't support resource-level permissions.
const WITHOUT_RESOURCE: [&str; 3] =
    ["events:ListRules", "events:ListSubscribers", "events:TestEventPattern"];

/// The statements of a policy document. For a conditional one, this is the true branch of its `If`.
fn statements(document: &Value) -> impl Iterator<Item = &Value> {
    let statements = document["Statement"].as_array().unwrap().iter();
    statements.map(|s| s["Fn::If"].get(1).unwrap_or(s))
}

/// The actions that a policy document allows, and whether any of them is needlessly for all
/// resources.
fn granted(document: &Value) -> (Vec<String>, bool) {
    let statements = statements(document).filter(|s| s["Effect"] == "Allow");
    let (mut actions, mut is_for_all) = (Vec::new(), false);
    for statement in statements {
        match &statement["Action"] {
            Value::String(action) => actions.push(action.clone()),
            list => actions
                .extend(list.as_array().unwrap().iter().map(|a| a.as_str().unwrap().to_owned())),
        }
        is_for_all |=
            statement["Resource"] == "*" && statement["Action"] != json!(WITHOUT_RESOURCE);
    }
    actions.sort();
    (actions, is_for_all)
}

/// Asserts that the role may write objects only under the S3 location in `parameter`, and only if
/// that is set. The parameter must not allow wildcards or policy variables.
fn assert_writes_only_under_prefix(role: &str, condition: &str, parameter: &str) {
    let template = template();
    let roles = resources(&template, "AWS::IAM::Role");
    let policy = &roles[role]["Policies"][0]["PolicyDocument"]["Statement"];
    let statements = policy.as_array().unwrap().iter().map(|statement| &statement["Fn::If"]);
    let writing = statements.filter(|s| s[1]["Action"] == "s3:PutObject").collect::<Vec<_>>();
    let [writing] = writing.as_slice() else { panic!("{policy}") };
    assert_eq!(writing[0], condition);
    let place = json!({ "Fn::Join": ["", { "Fn::Split": ["s3://", { "Ref": parameter }] }] });
    let resource =
        json!({ "Fn::Sub": ["arn:${AWS::Partition}:s3:::${Place}/*", { "Place": place }] });
    assert_eq!(writing[1]["Resource"], resource);
    let pattern = template["Parameters"][parameter]["AllowedPattern"].as_str().unwrap();
    let prefix = pattern.strip_suffix("-]+)*)?$").and_then(|pattern| pattern.split("(/[").nth(1));
    let prefix = prefix.unwrap_or_else(|| panic!("{pattern}"));
    assert!(!prefix.contains(['*', '?', '$']), "{pattern}");
}

/// The parameter `ClaimCheckLocation` only grants the permission to write to S3. Each destination
/// sets where its large bodies go.
#[test]
fn the_relay_may_write_only_under_the_claim_check_prefix() {
    assert_writes_only_under_prefix("RelayRole", "HasClaimCheck", "ClaimCheckLocation");
    let pattern = &template()["Parameters"]["ClaimCheckLocation"]["AllowedPattern"];
    assert!(pattern.as_str().unwrap().contains("(/[A-Za-z0-9_.-]+)*"), "{pattern}");
}

/// Without the setting a purge deletes without archiving. Without the permission it fails before
/// deleting.
#[test]
fn only_the_purge_gets_the_archive_setting_and_it_may_write_only_under_that_prefix() {
    let template = template();
    for (id, function) in functions(&template) {
        let archive = &function["Environment"]["Variables"]["OUTBOX_ARCHIVE"];
        let expected =
            if id == "PurgeFunction" { json!({ "Ref": "ArchiveLocation" }) } else { Value::Null };
        assert_eq!(*archive, expected, "{id}");
    }
    assert_writes_only_under_prefix("PurgeRole", "HasArchive", "ArchiveLocation");
    let pattern = &template["Parameters"]["ArchiveLocation"]["AllowedPattern"];
    assert!(pattern.as_str().unwrap().ends_with("(/[A-Za-z0-9!_.=-]+)*)?$"), "{pattern}");
}

#[test]
fn each_function_has_its_own_least_privilege_role() {
    let template = template();
    let roles = resources(&template, "AWS::IAM::Role");
    let own = [
        "logs:CreateLogStream",
        "logs:PutLogEvents",
        "rds-db:connect",
        "secretsmanager:GetSecretValue",
    ];
    let of_sources = ["rds-db:connect", "secretsmanager:GetSecretValue"];
    let sending = [
        "events:DescribeEventBus",
        "events:PutEvents",
        "kms:Decrypt",
        "kms:GenerateDataKey",
        "lambda:InvokeFunction",
        "s3:GetLifecycleConfiguration",
        "sns:GetTopicAttributes",
        "sns:Publish",
        "sqs:GetQueueAttributes",
        "sqs:SendMessage",
    ];
    let waking =
        ["sqs:DeleteMessage", "sqs:GetQueueAttributes", "sqs:ReceiveMessage", "sqs:SendMessage"];
    let probing = ["sqs:GetQueueAttributes", "sqs:SendMessage"];
    let storing = ["kms:Decrypt", "kms:GenerateDataKey", "s3:PutObject"];
    for (id, function) in functions(&template) {
        let role = format!("{}Role", id.strip_suffix("Function").unwrap());
        assert_eq!(function["Role"], attribute(&role), "{id}");
        let policies = roles[&role]["Policies"].as_array().unwrap();
        let [policy] = policies.as_slice() else {
            panic!("{role} has {} policies", policies.len())
        };
        let (actions, is_for_all) = granted(&policy["PolicyDocument"]);
        let mut expected = own.to_vec();
        expected.extend(of_sources);
        if id == "RelayFunction" {
            expected.extend(sending.into_iter().chain(storing).chain(waking).chain(probing));
        }
        if id != "PurgeFunction" {
            expected.extend(["sns:GetSubscriptionAttributes", "sns:ListSubscriptionsByTopic"]);
            expected.extend(["events:DescribeSubscriber", "events:ListTargetsByRule"]);
            expected.extend(WITHOUT_RESOURCE);
        }
        if id == "AdminFunction" {
            expected.extend(["sqs:SendMessage", "secretsmanager:GetSecretValue", "kms:Decrypt"]);
            expected.push("kms:Decrypt"); // For the rules of an encrypted bus.
            // For migrate: the relay's secret, and those of the sources' owners and relays.
            expected.extend(["secretsmanager:GetSecretValue"; 3]);
        }
        if id == "PurgeFunction" {
            expected.extend(storing);
        }
        expected.sort_unstable();
        assert_eq!(actions, expected, "{role}");
        assert!(!is_for_all, "{role} allows all resources");
    }
    for role in roles.values() {
        assert_eq!(role["PermissionsBoundary"]["Fn::If"][0], "HasBoundary");
        assert_eq!(role["Path"]["Fn::If"][0], "HasRolePath");
    }
    let (scheduler, is_for_all) = granted(&roles["SchedulerRole"]["Policies"][0]["PolicyDocument"]);
    assert_eq!(
        (scheduler, is_for_all),
        (vec!["lambda:InvokeFunction".to_owned(), "sqs:SendMessage".to_owned()], false)
    );
    let shared = &resources(&template, "AWS::IAM::ManagedPolicy")["FunctionPolicy"];
    let (actions, _) = granted(&shared["PolicyDocument"]);
    let foreign = actions.iter().find(|a| {
        !["ec2:", "xray:Put"].iter().any(|own| a.starts_with(own))
            && !["kms:Decrypt", "sqs:SendMessage"].contains(&a.as_str())
    });
    assert_eq!(foreign, None);
}

#[test]
fn each_function_may_use_only_its_own_logins_of_the_sources() {
    let roles = resources(&template(), "AWS::IAM::Role");
    let secrets = |role: &str| {
        let start = "arn:${AWS::Partition}:secretsmanager:${AWS::Region}:${AWS::AccountId}:secret";
        json!({ "Fn::Sub": format!("{start}:${{SourceSecretPrefix}}/{role}/*") })
    };
    let users = |parameter: &str| json!({ "Ref": parameter });
    for (role, expected) in [
        ("RelayRole", vec![users("SourceRelayUserArns"), secrets("relay")]),
        ("PurgeRole", vec![users("SourceAdminUserArns"), secrets("admin")]),
        // The last two are for migrate, which creates the relay's logins.
        (
            "AdminRole",
            vec![
                users("SourceAdminUserArns"),
                secrets("admin"),
                secrets("owner"),
                secrets("relay"),
            ],
        ),
    ] {
        let granted = statements(&roles[role]["Policies"][0]["PolicyDocument"])
            .map(|statement| statement["Resource"].clone())
            .filter(|resource| resource.to_string().contains("Source"));
        assert_eq!(granted.collect::<Vec<_>>(), expected, "{role}");
    }
}

/// Lambda uses the function's own role to attach it to subnets. Without the Deny, the function's
/// code would have these permissions too.
#[test]
fn function_code_is_denied_the_permissions_for_attaching_to_subnets() {
    let template = template();
    let shared = &resources(&template, "AWS::IAM::ManagedPolicy")["FunctionPolicy"];
    let statement = |sid: &str| {
        let mut found = statements(&shared["PolicyDocument"]).filter(|s| s["Sid"] == sid);
        found.next().unwrap_or_else(|| panic!("there is no {sid}"))
    };
    let (allowed, denied) = (statement("AttachToSubnets"), statement("LeaveSubnetsToLambda"));
    assert_eq!(denied["Effect"], "Deny");
    assert_eq!(denied["Action"], allowed["Action"]);
    let sources = &denied["Condition"]["ArnEquals"]["lambda:SourceFunctionArn"];
    let sources: Vec<_> = sources.as_array().unwrap().iter().map(|s| &s["Fn::Sub"][0]).collect();
    for function in functions(&template).values() {
        let name = function["FunctionName"]["Fn::Sub"][0].as_str().unwrap();
        let arn = format!(
            "arn:${{AWS::Partition}}:lambda:${{AWS::Region}}:${{AWS::AccountId}}:function:{name}"
        );
        assert!(sources.contains(&&json!(arn)), "{arn}");
    }
}

/// The condition `kms:ViaService` limits a KMS key to calls made through the listed services. A
/// name that ends in `amazonaws.com` must also be listed with `AWS::URLSuffix`, in case China needs
/// it. Only S3 is limited to the stack's region, because secrets, queues and topics may be
/// elsewhere.
#[test]
fn kms_conditions_name_services_with_both_domain_suffixes_and_fix_the_region_only_for_s3() {
    let template = template();
    let mut policies: Vec<Value> = resources(&template, "AWS::IAM::Role")
        .into_values()
        .map(|role| role["Policies"][0]["PolicyDocument"].clone())
        .collect();
    policies.extend(
        resources(&template, "AWS::IAM::ManagedPolicy")
            .into_values()
            .map(|policy| policy["PolicyDocument"].clone()),
    );
    let mut services = Vec::new();
    for statement in policies.iter().flat_map(statements) {
        for condition in statement["Condition"].as_object().into_iter().flat_map(|it| it.values()) {
            let Some(names) = condition.get("kms:ViaService") else { continue };
            let names: Vec<&str> = names.as_array().unwrap().iter().map(text).collect();
            for name in &names {
                let of_partition = name.replace(".amazonaws.com", ".${AWS::URLSuffix}");
                assert!(names.contains(&&*of_partition), "{names:?}");
                let (service, region) = name.split_once('.').unwrap();
                let is_here = region.starts_with("${AWS::Region}.");
                assert_eq!(is_here, service == "s3", "{name}");
                services.push(service.to_owned());
            }
        }
    }
    services.sort();
    services.dedup();
    assert_eq!(services, ["events", "s3", "secretsmanager", "sns", "sqs"]);
}

/// A plain string, or the string of a `Fn::Sub`.
fn text(value: &Value) -> &str {
    value.as_str().or_else(|| value["Fn::Sub"].as_str()).unwrap()
}

/// Only this stack's schedules may assume the scheduler's role.
#[test]
fn only_the_scheduler_relay_and_migration_roles_may_invoke_functions() {
    let template = template();
    let roles = resources(&template, "AWS::IAM::Role");
    let trust = &roles["SchedulerRole"]["AssumeRolePolicyDocument"]["Statement"][0];
    let condition = json!({
        "aws:SourceAccount": { "Ref": "AWS::AccountId" },
        "aws:SourceArn": attribute("ScheduleGroup"),
    });
    assert_eq!(trust["Condition"]["StringEquals"], condition);
    for (id, role) in roles {
        let starts = granted(&role["Policies"][0]["PolicyDocument"]).0;
        let starts = starts.contains(&"lambda:InvokeFunction".to_owned());
        let invokers = ["SchedulerRole", "RelayRole", "MigrationRole"];
        assert_eq!(starts, invokers.contains(&id.as_str()), "{id}");
    }
}

#[test]
fn the_migration_handler_may_invoke_only_the_admin_function_and_cannot_read_secrets() {
    let role = &resources(&template(), "AWS::IAM::Role")["MigrationRole"];
    let granted = statements(&role["Policies"][0]["PolicyDocument"])
        .map(|statement| json!([statement["Action"], statement["Resource"]]));
    let expected = json!([
        [["logs:CreateLogStream", "logs:PutLogEvents"], attribute("AdminLogGroup")],
        ["cloudformation:DescribeStacks", { "Ref": "AWS::StackId" }],
        ["lambda:InvokeFunction", attribute("AdminFunction")],
        ["sqs:SendMessage", attribute("FailureQueue")],
    ]);
    assert_eq!(granted.collect::<Value>(), expected);
}

/// Extra relays are invocations of the same function.
#[test]
fn the_relay_may_invoke_only_itself_and_only_with_fan_out_enabled() {
    let template = template();
    assert_eq!(template["Parameters"]["FanoutThreshold"]["Default"], 0);
    let fans_out = json!([{ "Fn::Equals": [{ "Ref": "FanoutThreshold" }, 0] }]);
    assert_eq!(template["Conditions"]["FansOut"]["Fn::Not"], fans_out);
    let roles = resources(&template, "AWS::IAM::Role");
    let policy = &roles["RelayRole"]["Policies"][0]["PolicyDocument"]["Statement"];
    let statements = policy.as_array().unwrap().iter().map(|statement| &statement["Fn::If"]);
    let mut invoking = statements.filter(|s| s[1]["Action"] == "lambda:InvokeFunction");
    let invoking = invoking.next().unwrap_or_else(|| panic!("{policy}"));
    assert_eq!(invoking[0], "FansOut");
    let name = &functions(&template)["RelayFunction"]["FunctionName"]["Fn::Sub"];
    let arn = "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:";
    let own = format!("{arn}{}", name[0].as_str().unwrap());
    assert_eq!(invoking[1]["Resource"]["Fn::Sub"], json!([own, name[1]]));
    // An extra relay needs no retry, because the next run starts another.
    let event = &template["Globals"]["Function"]["EventInvokeConfig"];
    assert_eq!(event["MaximumRetryAttempts"], 0);
}

#[test]
fn every_queue_is_encrypted_at_rest_and_in_transit() {
    let template = template();
    for (id, queue) in resources(&template, "AWS::SQS::Queue") {
        assert_eq!(queue["SqsManagedSseEnabled"], true);
        let policy = &resources(&template, "AWS::SQS::QueuePolicy")[&format!("{id}Policy")];
        assert_eq!(policy["Queues"], json!([{ "Ref": id }]));
        let refused = json!({ "Bool": { "aws:SecureTransport": "false" } });
        let statements: Vec<_> = statements(&policy["PolicyDocument"]).collect();
        let [statement] = statements.as_slice() else { panic!("{policy}") };
        assert_eq!((&statement["Effect"], &statement["Condition"]), (&json!("Deny"), &refused));
    }
}
