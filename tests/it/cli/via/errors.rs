//! Errors of `outbox --via`. Each is one line that says what to do.

use outbox_tests::LambdaAnswer::{Accept, Fail, Refuse, Return, Run, RunAndDrop};
use outbox_tests::{Database, Ended, LambdaAnswer, ScriptedLambda};

use super::{admin, laptop, run, via};
use crate::cli::sentence;
use crate::targets::missing_credentials::with_aws_profile;

#[track_caller]
fn assert_fails(ended: &Ended, code: i32, expected: &str) {
    assert!(sentence(ended).contains(expected), "{}", ended.output);
    assert_eq!(ended.code, Some(code), "{}", ended.output);
}

#[tokio::test]
async fn each_failure_of_lambda_is_explained_and_a_change_is_not_retried() {
    for (answer, code, expected) in [
        (Refuse(403, "AccessDeniedException"), 3, "lambda:InvokeFunction"),
        (Refuse(403, "ExpiredTokenException"), 2, "aws sso login"),
        (Refuse(404, "ResourceNotFoundException"), 2, "no function shop-admin in us-east-1"),
        (Refuse(429, "TooManyRequestsException"), 3, "throttled"),
        (Refuse(500, "ServiceException"), 3, "may have been made"),
        (Refuse(502, "BadGateway"), 3, "may have been made"),
        (Refuse(502, "InvalidSubnetIDException"), 3, "cannot invoke shop-admin: InvalidSubnet"),
        (Refuse(502, "KMSDisabledException"), 3, "cannot invoke shop-admin: KMSDisabled"),
        (
            Fail(r#"{"errorType": "Sandbox.Timedout", "errorMessage": "Task timed out"}"#),
            1,
            "timed out",
        ),
        (Return(r#"{"paused": true}"#), 2, "not the admin function"),
        (Return(r#"{"outbox_admin": "99.0.0", "result": {"Ok": {}}}"#), 2, "version 99.0.0"),
        (
            Return(
                r#"{"outbox_admin": "98.0.0", "result": {"Err":
                    {"code": "usage", "message": "m", "is_transient": false, "is_unreadable": true}}}"#,
            ),
            2,
            "version 98.0.0",
        ),
    ] {
        let lambda = ScriptedLambda::start(answer);
        assert_fails(&via(&lambda, "pause --reason r").await, code, expected);
        assert_eq!(lambda.invoked().len(), 1, "{answer:?}");
    }
}

#[tokio::test]
async fn an_erasure_whose_last_reply_has_no_handover_is_not_reported_as_complete() {
    let erased = outbox_ops::Erased { is_finished: true, ..Default::default() };
    let reply = serde_json::json!({"outbox_admin": "99.0.0", "result": {"Ok": erased}});
    let lambda = ScriptedLambda::start(Return(reply.to_string().leak()));
    assert_fails(&via(&lambda, "erase --group ada --yes --reason r").await, 2, "version 99.0.0");
}

#[tokio::test]
async fn after_a_lost_reply_only_a_read_is_sent_again() {
    let db = Database::fresh().await;
    let (_function, lambda) =
        admin(&db.url(), &[], &[RunAndDrop, RunAndDrop, RunAndDrop, Run]).await;
    assert_fails(&via(&lambda, "pause --reason repair").await, 3, "may have been made");
    assert_fails(&via(&lambda, "migrate").await, 3, "may have run");
    let status = via(&lambda, "status").await;
    assert!(status.stdout.contains("ada@laptop"), "{}", status.output);
    assert_eq!(lambda.invoked().len(), 4);
}

#[tokio::test]
async fn a_change_waits_for_an_inactive_function_and_is_made_once() {
    let pause = async |refusals: [LambdaAnswer; 2]| {
        let db = Database::fresh().await;
        let (_function, lambda) = admin(&db.url(), &[], &[refusals[0], refusals[1], Run]).await;
        let ended = via(&lambda, "pause --reason repair").await;
        assert_eq!(ended.code, Some(0), "{}", ended.output);
        assert_eq!(ended.output.matches("to activate shop-admin").count(), 1, "{}", ended.output);
        assert!(!ended.stdout.contains("to activate"), "{}", ended.stdout);
        assert_eq!(lambda.invoked().len(), 3);
        assert_eq!(db.value::<i64>("SELECT count(*) FROM outbox.audit").await, 1);
    };
    tokio::join!(
        pause([Refuse(502, "ResourceNotReadyException"), Refuse(409, "ResourceConflictException")]),
        pause([
            Refuse(409, "CodeArtifactUserPendingException"),
            Refuse(502, "ENINotReadyException")
        ]),
    );
}

#[tokio::test]
async fn a_reply_above_lambdas_limit_is_refused_with_advice() {
    let db = Database::fresh().await;
    db.pending(1).await;
    // JSON escapes each of these characters as six bytes.
    db.set_payloads("repeat(chr(1), 1048576)", "true").await;
    let (_function, lambda) = admin(&db.url(), &[], &[Run]).await;
    assert_fails(&via(&lambda, "show 1 --payload").await, 1, "6 MB: leave out the payload");
    assert_eq!(via(&lambda, "show 1").await.code, Some(0));
}

#[tokio::test]
async fn a_function_arn_sets_the_region_and_a_plain_name_requires_aws_region() {
    let lambda = ScriptedLambda::start(Refuse(404, "ResourceNotFoundException"));
    let arn = "arn:aws:lambda:eu-west-3:123456789012:function:shop-admin";
    for (function, region, expected) in [
        (arn, "us-east-1", " in eu-west-3"),
        (arn, "", " in eu-west-3"),
        ("shop-admin", "", "set AWS_REGION"),
    ] {
        let mut command = laptop(&lambda, "status");
        command.env("OUTBOX_VIA", function).env("AWS_REGION", region);
        assert_fails(&run(command).await, 2, expected);
    }
}

#[tokio::test]
async fn a_command_that_cannot_work_is_refused_before_any_request() {
    let lambda = ScriptedLambda::start(Accept);
    for args in ["enqueue --file -", "relay", "purge", "bench", "doctor --as relay"] {
        assert_fails(&via(&lambda, args).await, 2, "leave out --via and set OUTBOX_DATABASE_URL");
        let mut command = laptop(&lambda, args);
        command.env("OUTBOX_VIA", "shop-admin");
        assert_fails(&run(command).await, 2, "unset OUTBOX_VIA");
    }
    for args in ["settings", "migrate --print-sql"] {
        assert_fails(&via(&lambda, args).await, 2, "leave out --via");
        let mut command = laptop(&lambda, args);
        command.env("OUTBOX_VIA", "shop-admin");
        assert_eq!(run(command).await.code, Some(0));
    }
    for function in ["", "postgres://ada:s3cret@db/shop", "shop-purge", "shop-relay:live"] {
        let ended = run(laptop(&lambda, &format!("status --via={function}"))).await;
        assert_fails(&ended, 2, "AdminFunctionArn");
        assert!(!ended.output.contains("s3cret"), "{}", ended.output);
    }
    let signed_out = with_aws_profile(laptop(&lambda, "status --via shop-admin"), "sso");
    assert_fails(&run(signed_out).await, 2, "aws sso login --profile sso");
    assert_eq!(lambda.invoked(), []);
}

#[tokio::test]
async fn the_via_variable_conflicts_with_a_database_setting_and_the_flag_overrides_both() {
    let (local, remote) = tokio::join!(Database::fresh(), Database::fresh());
    let (_function, lambda) = admin(&remote.url(), &[], &[Run]).await;
    let pause = |args, name, value| {
        let mut command = laptop(&lambda, args);
        command.env("OUTBOX_VIA", "other-admin").env(name, value);
        run(command)
    };
    let url = local.url();
    for (name, value) in
        [("OUTBOX_DATABASE_URL", &*url), ("DATABASE_URL", &url), ("OUTBOX_SCHEMA", "mail")]
    {
        assert_fails(
            &pause("pause --reason r", name, value).await,
            2,
            &format!("OUTBOX_VIA and {name}"),
        );
    }
    assert_eq!(
        pause("pause --reason r --via shop-admin", "DATABASE_URL", &url).await.code,
        Some(0)
    );
    assert!(lambda.invoked()[0].path.contains("/shop-admin/"));
    let audited = "SELECT count(*) FROM outbox.audit";
    assert_eq!((local.value::<i64>(audited).await, remote.value::<i64>(audited).await), (0, 1));
}
