//! Settings in the formats that Docker, Kubernetes, editors and other libraries produce.

use super::*;

/// The quotes and whitespace that tools add to a value.
const WRAPPINGS: [fn(&str) -> String; 6] = [
    |value| format!("'{value}'"),
    |value| format!("\"{value}\""),
    |value| format!("{value}\n"),
    |value| format!("{value}\r"),
    |value| format!("  {value} \t"),
    |value| format!("\u{feff}\"{value}\"\r\n"),
];

#[test]
fn quotes_spaces_and_line_ends_around_any_value_are_ignored() {
    for setting in all().iter().filter(|it| it.name != "OUTBOX_DATABASE_PASSWORD") {
        let plain = read(&[(setting.name, setting.example)]);
        for wrap in WRAPPINGS {
            let value = wrap(setting.example);
            let name = format!(" {} ", setting.name);
            for name in [setting.name, name.as_str()] {
                let wrapped = read(&[(name, &value)]);
                assert_eq!(format!("{wrapped:?}"), format!("{plain:?}"), "{name}={value:?}");
            }
        }
    }
    assert_eq!(read(&[("OUTBOX_BATCH_SIZE", "\"\"")]).unwrap().relay.policy.batch_size, 500);
}

#[test]
fn destinations_may_be_quoted_json_with_escaped_quotes() {
    let escaped = r#""{\"events\": \"arn:aws:sns:eu-west-1:123456789012:events\"}""#;
    let settings = read(&[("OUTBOX_DESTINATIONS", escaped)]).unwrap();
    assert!(settings.relay.destinations.get("events").is_some());
}

#[test]
fn choices_are_case_insensitive() {
    let settings = read(&[
        ("OUTBOX_ENABLED", "False"),
        ("OUTBOX_LOG_LEVEL", "DEBUG"),
        ("OUTBOX_DATABASE_SSLMODE", "Verify-Full"),
    ]);
    let settings = settings.unwrap();
    assert!(!settings.relay.enabled);
    assert_eq!(settings.logs.level, LevelFilter::DEBUG);
}

/// Spaces and quotes may be part of a password, but a line end always comes from a tool.
#[test]
fn a_password_loses_its_line_end_and_nothing_else() {
    let password = |given: &str| {
        let vars = [
            ("OUTBOX_DATABASE_URL", "postgres://relay@db/shop"),
            ("OUTBOX_DATABASE_PASSWORD", given),
        ];
        let parameters = read(&vars).unwrap().database.parameters;
        String::from_utf8(parameters.password().unwrap().to_vec()).unwrap()
    };
    for (given, expected) in [("pw\n", "pw"), ("pw\r\n", "pw"), ("pw ", "pw "), ("'pw'", "'pw'")] {
        assert_eq!(password(given), expected);
    }
}

#[test]
fn kubernetes_service_variables_are_ignored() {
    let vars = [
        ("OUTBOX_SERVICE_HOST", "10.0.0.1"),
        ("OUTBOX_SERVICE_PORT_HTTP", "80"),
        ("OUTBOX_PORT", "tcp://10.0.0.1:80"),
        ("OUTBOX_PORT_80_TCP", "tcp://10.0.0.1:80"),
        ("OUTBOX_PORT_80_TCP_ADDR", "10.0.0.1"),
        ("OUTBOX_DATABASE_PORT", "tcp://10.0.0.2:5432"),
    ];
    assert!(read(&vars).is_ok());
    assert_eq!(refused(&[("OUTBOX_PORTS", "80")]).len(), 1);
}

/// The URL's database and TLS mode, or its error.
fn url(url: &str) -> Result<String, String> {
    let settings = Settings::from_vars(Program::Purge, [("DATABASE_URL", url)]);
    let named = settings.map(|settings| {
        let security = &settings.database.security;
        format!("{} {security:?}", settings.database)
    });
    named.map_err(|error| error.to_string())
}

#[test]
fn urls_in_the_formats_of_other_libraries_give_the_same_connection_settings() {
    let plain = url("postgres://u:p@db:6432/shop").unwrap();
    for other in [
        "postgresql://u:p@db:6432/shop?schema=public&pgbouncer=true&connection_limit=1&pool_timeout=20",
        "postgresql://u:p@db:6432/shop?schema=public&sslmode=require&sslaccept=strict&statement_cache_size=0",
        "postgresql+psycopg://u:p@db:6432/shop?connect_timeout=10",
        "postgresql+asyncpg://u:p@db:6432/shop?ssl=require&prepared_statement_cache_size=0",
        "jdbc:postgresql://db:6432/shop?user=u&password=p&ssl=true&currentSchema=app&ApplicationName=shop",
        "postgis://u:p@db:6432/shop?conn_max_age=600",
        "postgres://u:p@db:6432/shop?pool=5&encoding=unicode&prepared_statements=false&timeout=5000",
        "postgres://u:p@db:6432/shop?uselibpqcompat=true&sslmode=require&channel_binding=prefer",
        "postgres://u:p@db:6432/shop?pool_max_conns=10&default_query_exec_mode=exec",
        "postgresql://u:p@db:6432/shop?serverVersion=16&charset=utf8",
        "postgres://u:p@db:6432/shop?ssl=true&sslmode=verify-full&gssencmode=disable",
        "postgres://u:p@db:6432/shop?sslmode=disable&sslmode=require",
        "POSTGRES://u:p\n@db:6432/shop?",
    ] {
        assert_eq!(url(other).as_ref(), Ok(&plain), "{other}");
    }
    assert!(url("postgres://u:p@db/shop?ssl=false").unwrap().ends_with("Plain"));
}

#[test]
fn an_unsupported_or_conflicting_url_option_is_refused_by_name() {
    for (option, named) in [
        ("sslcert=client.pem", "the option sslcert"),
        ("sslidentity=client.p12", "the option sslidentity"),
        ("sslmode=no-verify", "sslmode=no-verify"),
        ("sslmode=require&ssl=false", "ssl and sslmode"),
        ("ssl=true&sslmode=disable", "ssl and sslmode"),
        ("gssencmode=require", "gssencmode"),
        ("passfile=s3cret", "passfile"),
        ("sslcrl=s3cret", "sslcrl"),
        ("require_auth=scram-sha-256", "require_auth"),
        ("channelBinding=require", "channel_binding"),
        ("schema=public&s3cret=1", "number 2"),
    ] {
        let error = url(&format!("postgres://u:p@db/shop?{option}")).unwrap_err();
        assert!(error.contains(named) && !error.contains("s3cret"), "{error}");
    }
}

#[test]
fn a_destinations_file_may_have_a_bom_or_be_utf_16_but_comments_are_refused() {
    let path = std::env::temp_dir().join(format!("saved-{}.json", std::process::id()));
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let text = REQUIRED[1].1.replace('{', "{\r\n  ");
    for saved in [format!("\u{feff}{text}\r\n").into_bytes(), utf16(&format!("\u{feff}{text}"))] {
        std::fs::write(&path, saved).unwrap();
        let vars = [REQUIRED[0], ("OUTBOX_DESTINATIONS_FILE", path.to_str().unwrap())];
        let settings = Settings::from_vars(Program::Relay, vars).unwrap();
        assert!(settings.relay.destinations.get("orders").is_some());
    }
    for saved in [utf16(&text), b"\xef\xbb\xbf{\"Z\xfcrich\": 1}".to_vec()] {
        std::fs::write(&path, saved).unwrap();
        let vars = [REQUIRED[0], ("OUTBOX_DESTINATIONS_FILE", path.to_str().unwrap())];
        let error = Settings::from_vars(Program::Relay, vars).unwrap_err().to_string();
        assert!(error.contains("it is not UTF-8"), "{error}");
    }
    std::fs::write(&path, text.replace('}', "} // the only one")).unwrap();
    let vars = [REQUIRED[0], ("OUTBOX_DESTINATIONS_FILE", path.to_str().unwrap())];
    let error = Settings::from_vars(Program::Relay, vars).unwrap_err().to_string();
    assert!(error.contains("JSON has no comments at line 2"), "{error}");
    std::fs::remove_file(&path).unwrap();
}

#[test]
fn a_malformed_region_or_endpoint_is_refused_by_name_if_the_program_calls_aws() {
    let wrapped = WRAPPINGS.map(|wrap| wrap("http://u:s3cret@localhost:4566"));
    let others = [
        ("AWS_ENDPOINT_URL", ""),
        ("AWS_ENDPOINT_URL_SQS", "localhost:4566"),
        ("AWS_REGION", "us-east-1 # prod"),
        ("AWS_DEFAULT_REGION", "us_east_1"),
    ];
    for var in wrapped.iter().map(|url| ("AWS_ENDPOINT_URL", url.as_str())).chain(others) {
        let vars = [REQUIRED[0], REQUIRED[1], var];
        let error = Settings::from_vars(Program::Relay, vars).unwrap_err().to_string();
        assert!(error.starts_with(var.0) && !error.contains("s3cret"), "{error}");
        assert!(Settings::from_vars(Program::CommandLine, vars).is_ok());
    }
    assert!(read(&[("AWS_REGION", "'us-east-1'\r"), ("AWS_DEFAULT_REGION", "not read")]).is_ok());
}
