//! Where a URL's options begin, and what they replace. `tests/it/database/connect/forms.txt`
//! compares more forms with psql.

use tokio_postgres::config::TargetSessionAttrs;

use super::*;
use crate::settings::{Security, SourceEntry, SourceRole};

fn of_url(address: &str) -> Result<Database, String> {
    let url = format!("postgres://{address}");
    let settings = Settings::from_vars(Program::Purge, [("DATABASE_URL", url)]);
    settings.map(|settings| settings.database).map_err(|error| error.to_string())
}

#[test]
fn an_option_may_have_an_at_sign_and_a_password_a_question_mark() {
    for (address, user, password) in [
        ("db:5432/shop?user=ops@corp&password=pw&sslrootcert=/ca.pem", "ops@corp", "pw"),
        ("db:5432/shop?user=u&password=p@ss/w?rd", "u", "p@ss/w?rd"),
        ("db:5432/shop?&schema=x&password=p@ss&user=u", "u", "p@ss"),
        ("u@db:5432/shop?password=p@ss/word", "u", "p@ss/word"),
        ("u:pw@db/shop?application_name=me@home", "u", "pw"),
        ("u:pw@db/shop?sslrootcert=/etc/openssl@3/cert.pem", "u", "pw"),
        ("u:a?b=c@db/shop?sslmode=require", "u", "a?b=c"),
        ("u:a?max=1@db/shop?sslmode=require", "u", "a?max=1"),
        ("u:12/a?port=1&b@db/shop", "u", "12/a?port=1&b"),
    ] {
        let database = of_url(address).expect(address);
        assert_eq!(database.to_string(), format!("db:5432/shop as {user}"), "{address}");
        assert_eq!(database.parameters.password(), Some(password.as_bytes()), "{address}");
    }
}

#[test]
fn a_url_that_would_put_its_password_into_a_name_is_refused_with_the_cure() {
    for (address, cure) in [
        ("u:a@s3cret/b?max=1@db/shop", "%3F"),
        ("u:a@s3cret/b?password=c@db/shop", "%3F"),
        ("u:12/s3cret?user=a@db/shop", "%3F"),
        ("u:s3cret?password=a@db/shop", "percent-encode"),
        ("db:5432/shop?typo=1&user=ops@corp&password=s3cret/x", "number 1"),
        ("u@db/shop&password=s3cret", "? before the first"),
        ("u@db/shop;Password=s3cret", "? before the first"),
        ("db/shop?user=u?password=s3cret", "& before each other"),
    ] {
        let error = of_url(address).expect_err(address);
        assert!(error.contains(cure) && !error.contains("s3cret"), "{address}: {error}");
    }
}

#[test]
fn the_options_host_and_port_replace_the_urls_own_and_repeated_ones_are_a_list() {
    for (address, servers) in [
        ("u@localhost/shop?host=/run", "/run:5432"),
        ("u@:6000/shop?host=/run", "/run:6000"),
        ("u@a:1/shop?host=b", "b:1"),
        ("u@a:1,b:2/shop?port=3", "a:3,b:3"),
        ("u@a,b/shop?host=c", "c:5432"),
        ("u@a/shop?host=b,c&port=1,2", "b:1,c:2"),
        ("u@a/shop?host=b&host=c&port=1&port=2", "b:1,c:2"),
        ("u@/shop?host=b:1&host=c&host=::1", "b:1,c:5432,[::1]:5432"),
    ] {
        assert_eq!(of_url(address).expect(address).server(), servers, "{address}");
    }
}

#[test]
fn jdbcs_primary_asks_for_a_writer_only_among_several_hosts() {
    use TargetSessionAttrs::{Any, ReadWrite};
    for (address, session) in [
        ("u@a,b/shop?targetServerType=primary", ReadWrite),
        ("u@a,b/shop?targetServerType=master", ReadWrite),
        ("u@a/shop?targetServerType=primary", Any),
        ("u@a,b/shop?targetServerType=preferSecondary", Any),
        ("u@a,b/shop", Any),
        ("u@a/shop?target_session_attrs=primary", ReadWrite),
    ] {
        assert_eq!(of_url(address).expect(address).parameters.session(), session, "{address}");
    }
}

#[test]
fn channel_binding_turns_tls_on_for_a_loopback_host_unless_sslmode_is_disable() {
    for (address, is_plain) in [
        ("u@localhost/shop?channel_binding=require", false),
        ("u@localhost/shop?channel_binding=require&sslmode=disable", true),
        ("u@localhost/shop?channel_binding=require&host=/run", true),
        ("u@localhost/shop?channel_binding=prefer", true),
    ] {
        let security = of_url(address).expect(address).security;
        assert_eq!(security == Security::Plain, is_plain, "{address}");
    }
}

#[test]
fn a_sources_own_host_and_the_migration_host_do_not_inherit_hostaddr() {
    let address = "u@db/shop?hostaddr=127.0.0.1";
    let base = of_url(address).unwrap();
    let hostaddrs = |entry: &str| {
        let source = SourceEntry::read(0, entry.parse().unwrap()).unwrap();
        source.database(&base, SourceRole::Relay).unwrap().parameters.hostaddrs
    };
    assert_eq!(hostaddrs(r#"{"name": "a", "database": "a"}"#), base.parameters.hostaddrs);
    assert!(hostaddrs(r#"{"name": "a", "host": "other"}"#).is_empty());

    let url = format!("postgres://{address}");
    let mut reader = Reader::new([("DATABASE_URL", &*url), ("OUTBOX_MIGRATION_HOST", "other")]);
    let migration = Database::for_migration(&mut reader, String::new());
    assert_eq!(migration.server(), "other:5432");
    assert!(migration.parameters.hostaddrs.is_empty());
}
