//! The types that `outbox.enqueue` takes: payloads as text, json and jsonb, and groups of several
//! types.

use outbox_tests::Database;
use tokio_postgres::types::Type;

use crate::database::roles::connect_as;

/// Payload and group of the message that a call with these arguments enqueues.
async fn enqueued(db: &Database, arguments: &str) -> String {
    let call = format!("SELECT outbox.enqueue({arguments})");
    let id: i64 = db.client.query_one(&call, &[]).await.expect(&call).get(0);
    let row = "SELECT concat_ws(' of ', payload, message_group) FROM outbox.message WHERE id =";
    db.value(&format!("{row} {id}")).await
}

#[tokio::test]
async fn enqueue_accepts_json_payloads_and_numeric_or_uuid_groups() {
    let db = Database::fresh().await;
    let json = r#"'{"b": 1,  "a": 1.10}'"#;
    let (text, printed) = (json.trim_matches('\''), r#"{"a": 1.10, "b": 1}"#);
    let uuid = "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d";
    for (payload, stored_payload) in [
        (json.to_owned(), text),
        (format!("{json}::text"), text),
        (format!("{json}::varchar"), text),
        (format!("{json}::json"), text),
        (format!("{json}::jsonb"), printed),
    ] {
        for (group, stored_group) in [
            ("'customer-7'".to_owned(), "customer-7"),
            ("'customer-7'::text".to_owned(), "customer-7"),
            ("'customer-7'::varchar".to_owned(), "customer-7"),
            ("7".to_owned(), "7"),
            ("7::smallint".to_owned(), "7"),
            ("7::bigint".to_owned(), "7"),
            ("7::numeric".to_owned(), "7"),
            (format!("'{uuid}'::uuid"), uuid),
            // A group that is extracted from a JSON document.
            ("'{\"customer\": \"customer-7\"}'::jsonb -> 'customer'".to_owned(), "customer-7"),
        ] {
            let expected = format!("{stored_payload} of {stored_group}");
            let by_position = format!("'orders', 't', {payload}, {group}");
            assert_eq!(enqueued(&db, &by_position).await, expected, "{by_position}");
            let by_name = format!(
                "headers => '{{}}', message_group => {group}, payload => {payload}, available_at => now(),
                 message_type => 't'::varchar, destination => 'orders'::varchar, correlation_id => NULL"
            );
            assert_eq!(enqueued(&db, &by_name).await, expected, "{by_name}");
        }
        for none in ["", ", NULL", ", NULL::text", ", NULL::bigint", ", message_id => NULL"] {
            let arguments = format!("'orders', 't', {payload}{none}");
            assert_eq!(enqueued(&db, &arguments).await, stored_payload, "{arguments}");
        }
    }
}

/// The overloads for other types must never compete with those for text, whatever types a driver
/// gives the other arguments.
#[tokio::test]
async fn a_correlation_id_may_be_a_number_or_a_uuid_and_no_call_is_ambiguous() {
    let db = Database::fresh().await;
    let producer = connect_as(&db, "outbox_producer").await;
    let uuid = "6f1c9f0e-0b1f-4c55-9d59-0f6d1a2b3c4d";
    let as_uuid = format!("'{uuid}'::uuid");
    let correlation_ids = [
        ("NULL", None),
        ("'007'", Some("007")),
        ("'007'::text", Some("007")),
        ("'007'::varchar", Some("007")),
        ("42", Some("42")),
        ("42::bigint", Some("42")),
        ("NULL::bigint", None),
        (r#"'"order-7"'::jsonb"#, Some("order-7")),
        (&as_uuid, Some(uuid)),
    ];
    for text in ["", "::text", "::varchar", "::char(1)"] {
        for payload in ["", "::text", "::varchar", "::json", "::jsonb", "::bytea"] {
            let required = format!("'d'{text}, 't'{text}, '{{}}'{payload}");
            for group in ["", ", NULL", ", 'g'", ", 'g'::varchar", ", 7", ", gen_random_uuid()"] {
                let call = |rest: &str| format!("outbox.enqueue({required}{group}{rest})");
                let calls =
                    correlation_ids.map(|(id, _)| call(&format!(", correlation_id => {id}")));
                let sql = format!("SELECT {}, ARRAY[{}]", call(""), calls.join(", "));
                let ids: Vec<i64> = producer.query_one(&sql, &[]).await.expect(&sql).get(1);
                let stored = "SELECT array_agg(correlation_id ORDER BY id) FROM outbox.message WHERE id = ANY ($1)";
                let row = db.client.query_one(stored, &[&ids]).await.unwrap();
                assert_eq!(
                    row.get::<_, Vec<Option<&str>>>(0),
                    correlation_ids.map(|it| it.1),
                    "{sql}"
                );
            }
        }
    }
}

/// A driver encodes each parameter by the type that Postgres infers for it.
#[tokio::test]
async fn untyped_parameters_are_inferred_as_text() {
    let db = Database::fresh().await;
    for (call, types) in [
        ("outbox.enqueue($1, $2, $3)", &[Type::TEXT; 3][..]),
        ("outbox.enqueue($1, $2, $3, $4)", &[Type::TEXT; 4]),
        ("outbox.enqueue($1, $2, $3, correlation_id => $4)", &[Type::TEXT; 4]),
        (
            "outbox.enqueue(destination => $1, message_type => 't', payload => $2, message_group => $3,
                            message_id => $4, headers => $5, available_at => $6)",
            &[Type::TEXT, Type::TEXT, Type::TEXT, Type::UUID, Type::JSONB, Type::TIMESTAMPTZ],
        ),
        (
            "outbox.enqueue($1, $2, $3::jsonb, $4)",
            &[Type::TEXT, Type::TEXT, Type::JSONB, Type::TEXT],
        ),
        ("outbox.enqueue($1, $2, $3, $4::bigint)", &[Type::TEXT, Type::TEXT, Type::TEXT, Type::INT8]),
    ] {
        let prepared = db.client.prepare(&format!("SELECT {call}")).await.expect(call);
        assert_eq!(prepared.params(), types, "{call}");
    }
}

#[tokio::test]
async fn the_producer_role_can_call_every_overload_and_gets_a_one_line_refusal() {
    let db = Database::fresh().await;
    let client = connect_as(&db, "outbox_producer").await;
    for payload in ["'{}'", "'{}'::json", "'{}'::jsonb"] {
        for group in ["'g'", "7"] {
            let call = |destination: &str| {
                format!("SELECT outbox.enqueue('{destination}', 't', {payload}, {group})")
            };
            client.query_one(&call("orders"), &[]).await.unwrap();
            let error = client.query_one(&call("*"), &[]).await.unwrap_err();
            let error = error.as_db_error().unwrap();
            assert_eq!((error.code().code(), error.column()), ("22023", Some("destination")));
            assert_eq!(error.message().lines().count(), 1, "{error:?}");
            // The context has one line for each function, and quotes no statement.
            let n_functions = if (payload, group) == ("'{}'", "'g'") { 1 } else { 2 };
            assert_eq!(
                error.where_().unwrap_or_default().lines().count(),
                n_functions,
                "{error:?}"
            );
        }
    }
}

#[tokio::test]
async fn trailing_spaces_in_a_group_are_treated_alike_for_every_payload_type() {
    let db = Database::fresh().await;
    for payload in ["'{}'::text", "'{}'::json", "'{}'::jsonb"] {
        for (group, stored) in [("'a'::char(4)", "a"), ("'a '::text", "a ")] {
            let sql = format!("SELECT outbox.enqueue('orders', 't', {payload}, {group})");
            let id: i64 = db.value(&sql).await;
            let read = format!("SELECT message_group FROM outbox.message WHERE id = {id}");
            assert_eq!(db.value::<String>(&read).await, stored, "{sql}");
        }
    }
}
