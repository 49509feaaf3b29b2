//! The database's URL, its separate parts, and TLS.

use super::*;
use crate::settings::Security;

/// Reads the database settings from only these variables.
fn database(vars: &[(&str, &str)]) -> Result<Database, SettingsError> {
    Settings::from_vars(Program::Purge, vars.iter().copied()).map(|settings| settings.database)
}

fn of_url(url: &str) -> Result<Database, SettingsError> {
    database(&[("OUTBOX_DATABASE_URL", url)])
}

fn is_verified(database: &Database) -> bool {
    matches!(database.security, Security::Verified { .. })
}

#[test]
fn a_url_names_host_port_database_and_role() {
    for (url, text) in [
        ("postgres://u:p@db.example.com:6432/shop", "db.example.com:6432/shop as u"),
        ("postgresql://u@db.example.com/shop", "db.example.com:5432/shop as u"),
        ("postgres://u:p@[::1]:5433/shop", "[::1]:5433/shop as u"),
        ("postgres://u:p@one:1,two:2/shop", "one:1,two:2/shop as u"),
        ("postgres:///shop?host=/run/postgresql&user=u", "/run/postgresql:5432/shop as u"),
        ("postgres://u@%2Frun%2Fpostgresql/shop", "/run/postgresql:5432/shop as u"),
        ("postgres://u%40corp:p%2Fq@host/my%20shop", "host:5432/my shop as u@corp"),
    ] {
        assert_eq!(of_url(url).unwrap().to_string(), text);
    }
}

#[test]
fn a_password_may_hold_any_character_once_it_is_escaped() {
    let database = of_url("postgres://u:p%40%3A%2F%3F%23%25%26x@host/shop").unwrap();
    assert_eq!(database.parameters.password(), Some(&b"p@:/?#%&x"[..]));
    // A question mark and a slash also work unescaped.
    let database = of_url("postgres://u:p?a/b=c@host/shop?sslmode=disable").unwrap();
    assert_eq!(database.parameters.password(), Some(&b"p?a/b=c"[..]));
    assert!(!is_verified(&database));
}

#[test]
fn verified_tls_is_the_default_unless_the_host_is_local() {
    for (host, verified) in [
        ("db.example.com", true),
        ("10.0.0.1", true),
        ("localhost.example.com", true),
        ("localhost", false),
        ("127.0.0.1", false),
        ("127.8.8.8", false),
        ("[::1]", false),
        ("%2Frun%2Fpostgresql", false),
        ("localhost,db.example.com", true),
    ] {
        let database = of_url(&format!("postgres://u:p@{host}/shop")).unwrap();
        assert_eq!(is_verified(&database), verified, "{host}");
    }
    // The host name is local, but `hostaddr` is remote.
    assert!(is_verified(&of_url("postgres://u@localhost/shop?hostaddr=10.0.0.1").unwrap()));
}

#[test]
fn sslmode_is_taken_from_the_url_unless_the_setting_overrides_it() {
    let read = |mode: &str, url: &str| {
        let url = format!("postgres://u:p@{url}");
        let vars = [("OUTBOX_DATABASE_URL", &*url), ("OUTBOX_DATABASE_SSLMODE", mode)];
        is_verified(&database(&vars).unwrap())
    };
    assert!(!read("", "db/shop?sslmode=disable"));
    assert!(read("", "localhost/shop?application_name=x&sslmode=require"));
    assert!(read("", "localhost/shop?sslmode=verify-full&connect_timeout=3"));
    assert!(read("require", "localhost/shop"));
    assert!(read("verify-full", "db/shop?sslmode=disable"));
    assert!(!read("disable", "db/shop"));
}

#[test]
fn a_urls_demand_for_tls_is_met_or_refused() {
    let off = ("OUTBOX_DATABASE_SSLMODE", "disable");
    for demand in ["sslmode=verify-full", "ssl=true", "sslrootcert=system", "sslnegotiation=direct"]
    {
        let url = format!("postgres://u:p@localhost/shop?{demand}");
        assert!(is_verified(&of_url(&url).unwrap()), "{demand}");
        let error = database(&[("DATABASE_URL", &url), off]).expect_err(demand).to_string();
        assert!(error.contains("demands it"), "{error}");
    }
    let error = of_url("postgres://u@db/shop?sslmode=disable&sslrootcert=system").unwrap_err();
    assert!(error.to_string().contains("option sslrootcert demands it"), "{error}");
    assert!(!is_verified(&of_url("postgres://u@localhost/shop?sslnegotiation=postgres").unwrap()));
}

#[test]
fn a_url_without_a_port_is_refused_if_pgport_names_another() {
    let read = |address: &str, port: &str| {
        database(&[("DATABASE_URL", &format!("postgres://{address}")), ("PGPORT", port)])
    };
    for address in ["u:1@db/shop", "u@db:/shop", "u@[::1]/shop", "u@a,b/shop", "u@/shop?host=/run"]
    {
        let error = read(address, "5433").expect_err(address).to_string();
        assert!(error.contains("PGPORT names another"), "{error}");
        assert!(read(address, "5432").is_ok() && read(address, "").is_ok(), "{address}");
    }
    for address in
        ["u@db:5432/shop", "u@[::1]:5432/shop", "u@db/shop?port=5432", "u@/shop?host=db:5432"]
    {
        assert!(read(address, "5433").expect(address).server().ends_with(":5432"));
    }
}

#[test]
fn an_sslmode_without_full_verification_is_refused_by_name() {
    for mode in ["prefer", "allow", "verify-ca"] {
        let error =
            of_url(&format!("postgres://u:p@db/shop?sslmode={mode}")).unwrap_err().to_string();
        assert!(error.contains(&format!("sslmode={mode}")), "{error}");
        let vars =
            [("OUTBOX_DATABASE_URL", "postgres://u:p@db/shop"), ("OUTBOX_DATABASE_SSLMODE", mode)];
        let error = database(&vars).unwrap_err().to_string();
        assert!(error.contains(&format!("{mode:?} is not allowed")), "{error}");
    }
}

#[test]
fn a_ca_file_comes_from_the_url_or_the_setting_and_turns_verification_on() {
    let path_of = |vars: &[(&str, &str)]| match database(vars).unwrap().security {
        Security::Verified { ca_file } => ca_file.unwrap().display().to_string(),
        Security::Plain | Security::Public => panic!("a CA file turns verification on"),
    };
    let url = ("OUTBOX_DATABASE_URL", "postgres://u:p@localhost/shop?sslrootcert=/ca%20+1.pem");
    assert_eq!(path_of(&[url]), "/ca +1.pem");
    assert_eq!(path_of(&[url, ("OUTBOX_DATABASE_CA_FILE", "/own.pem")]), "/own.pem");

    let error = database(&[url, ("OUTBOX_DATABASE_SSLMODE", "disable")]).unwrap_err().to_string();
    assert!(error.contains("CA file"), "{error}");
}

#[test]
fn separate_settings_can_replace_the_url_and_their_password_needs_no_escaping() {
    let parts = [
        ("OUTBOX_DATABASE_HOST", "db.example.com"),
        ("OUTBOX_DATABASE_NAME", "shop"),
        ("OUTBOX_DATABASE_USER", "relay"),
        ("OUTBOX_DATABASE_PASSWORD", "p@:/%?"),
    ];
    let read = database(&parts).unwrap();
    assert_eq!(read.to_string(), "db.example.com:5432/shop as relay");
    assert_eq!(read.parameters.password(), Some(&b"p@:/%?"[..]));

    for (missing, _) in parts {
        let rest: Vec<_> = parts.into_iter().filter(|(name, _)| *name != missing).collect();
        let error = database(&rest).unwrap_err();
        assert_eq!(error.problems().len(), 1);
        assert!(error.to_string().starts_with(&format!("{missing}: is not set")), "{error}");
    }
}

#[test]
fn outbox_database_url_overrides_database_url_and_conflicts_with_separate_settings() {
    let url = ("OUTBOX_DATABASE_URL", "postgres://u:p@one/shop");
    let plain = ("DATABASE_URL", "postgres://u:p@two/shop");
    assert_eq!(database(&[url, plain]).unwrap().to_string(), "one:5432/shop as u");
    assert_eq!(database(&[plain]).unwrap().to_string(), "two:5432/shop as u");
    let error = database(&[url, ("OUTBOX_DATABASE_HOST", "three")]).unwrap_err().to_string();
    assert!(error.starts_with("OUTBOX_DATABASE_HOST: \"three\" conflicts"), "{error}");
    let error = database(&[url, ("OUTBOX_DATABASE_PASSWORD", "s3cret")]).unwrap_err().to_string();
    assert!(error.starts_with("OUTBOX_DATABASE_PASSWORD: the value (not shown)"), "{error}");
    let error = database(&[]).unwrap_err().to_string();
    assert!(error.starts_with("OUTBOX_DATABASE_URL: is not set"), "{error}");
}

#[test]
fn the_password_setting_completes_a_url_without_a_password() {
    let url = ("OUTBOX_DATABASE_URL", "postgres://u@db/shop");
    let read = database(&[url, ("OUTBOX_DATABASE_PASSWORD", "p@ss")]).unwrap();
    assert_eq!(read.parameters.password(), Some(&b"p@ss"[..]));
}

#[test]
fn the_application_name_defaults_to_the_programs_name() {
    let name_in = |url: &str| of_url(url).unwrap().parameters.options.application_name;
    assert_eq!(name_in("postgres://u@db/shop"), Some("outbox-purge".to_owned()));
    assert_eq!(name_in("postgres://u@db/shop?application_name=mine"), Some("mine".to_owned()));
}

#[test]
fn url_errors_and_debug_output_never_show_the_password() {
    for url in [
        "mysql://u:s3cret@db/shop",
        "u:s3cret@db/shop",
        "postgres://u:s3cret@/shop",
        "postgres://u:s3cret@db",
        "postgres://u:x@s3cret@db/shop",
        "postgres://u:x@y?s3cret=z@db/shop",
        "postgres://u:s3cret",
        "postgres://u:s3cret/shop",
        "postgres://:s3cret@db/shop",
        "postgres://u:s3cret@db:port/shop",
        "postgres://u:s3cret@db:99999/shop",
        "postgres://u:s3cret@[::1/shop",
        "postgres://u:s3cret@db/shop?sslmode=s3cret",
        "postgres://u:s3cret@db/shop?sslmode",
        "postgres://u:x@db/shop?password=y&s3cret=z",
        "postgres://u@db/shop?connect_timeout=s3cret",
        "postgres://%ffs3cret:x@db/shop",
        "host=db user=u password=s3cret dbname=shop",
    ] {
        for name in ["OUTBOX_DATABASE_URL", "DATABASE_URL"] {
            let error = database(&[(name, url)]).expect_err(url);
            assert_eq!(error.problems().len(), 1, "{error}");
            assert!(
                error.to_string().starts_with(&format!("{name}: the value (not shown)")),
                "{error}"
            );
            assert!(!format!("{error} {error:?}").contains("s3cret"), "{url}: {error}");
        }
    }
    let settings = read(&[]).unwrap();
    assert!(!format!("{settings:?} {settings:#?}").contains("s3cret"));
}

/// ECS passes a secret's whole JSON if its key is left out.
#[test]
fn a_secret_in_the_place_of_a_name_is_refused_once_and_not_shown() {
    let parts = [
        ("OUTBOX_DATABASE_HOST", "db"),
        ("OUTBOX_DATABASE_NAME", "shop"),
        ("OUTBOX_DATABASE_USER", "ops@corp"),
        ("OUTBOX_DATABASE_PASSWORD", "{p=1}"),
    ];
    assert!(database(&parts).is_ok());
    for secret in
        [r#"{"user":"u","pw":"s3cret"}"#, "Uid=u;Pwd=s3cret", "u:s3cret@db", "pg://s3cret"]
    {
        for setting in crate::settings::table::NAMES {
            let error = database(&[&parts[..], &[(setting.name, secret)]].concat()).unwrap_err();
            assert!(error.to_string().starts_with(setting.name), "{error}");
            assert!(
                error.problems().len() == 1 && !error.to_string().contains("s3cret"),
                "{error}"
            );
        }
        let encoded: String = url::form_urlencoded::byte_serialize(secret.as_bytes()).collect();
        for address in [format!("{encoded}@db/shop"), format!("u@db/{encoded}")] {
            let error = of_url(&format!("postgres://{address}")).unwrap_err().to_string();
            assert!(!error.contains("s3cret"), "{error}");
        }
    }
}

/// People paste a whole URL where a host belongs.
#[test]
fn a_url_in_the_wrong_setting_is_not_shown() {
    for name in ["OUTBOX_DATABASE_HOST", "OUTBOX_SCHEMA", "OUTBOX_LOG_LEVEL", "OUTBOX_DESTINATIONS"]
    {
        let url = format!("postgres://u:s3cret@db.example.com:5432/{}", "shop".repeat(16));
        let error = database(&[(name, &url)]).unwrap_err().to_string();
        assert!(error.contains(&format!("{name}: ")), "{error}");
        assert!(!error.contains("s3cret"), "{error}");
        let cut_off = database(&[(name, "postgres://u:s3cret")]).unwrap_err().to_string();
        assert!(!cut_off.contains("s3cret"), "{cut_off}");
    }
    for host in ["db:5432", "db/shop", "one,two", "a b"] {
        let error = database(&[("OUTBOX_DATABASE_HOST", host)]).unwrap_err().to_string();
        assert!(error.contains("single host"), "{error}");
    }
}
