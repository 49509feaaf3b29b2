//! Runs a real relay in your tests without compiling it. Copy this file to `tests/relay/mod.rs`,
//! and put `outbox` on the PATH.

use std::process::Command;

pub struct Relay<'a> {
    /// A test database: its pending messages are sent to the emulator and marked as dispatched.
    pub database_url: &'a str,
    pub endpoint_url: &'a str,
    pub destinations_json: &'a str,
}

impl Relay<'_> {
    /// Creates or upgrades the outbox schema.
    pub fn migrate(&self) {
        self.run(&["migrate"]);
    }

    /// Sends every committed message that is due. Panics if one dies or can't be sent.
    pub fn drain(&self) {
        let report = self.run(&["relay", "--until-drained", "--output", "ndjson"]);
        let none_died = report.contains(r#""dead":0"#);
        assert!(none_died, "dead messages:\n{}", self.run(&["list", "--status", "dead"]));
    }

    fn run(&self, args: &[&str]) -> String {
        let output = Command::new("outbox")
            .args(args)
            .env_clear() // The relay never sees your AWS credentials.
            .env("PATH", std::env::var_os("PATH").unwrap_or_default())
            .env("OUTBOX_DATABASE_URL", self.database_url)
            .env("OUTBOX_DESTINATIONS", self.destinations_json)
            .env("AWS_ENDPOINT_URL", self.endpoint_url)
            .env("AWS_REGION", "us-east-1")
            .env("AWS_ACCESS_KEY_ID", "test")
            .env("AWS_SECRET_ACCESS_KEY", "test")
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .output()
            .expect("outbox should be on the PATH");
        let text = String::from_utf8_lossy(&[output.stderr, output.stdout].concat()).into_owned();
        assert!(output.status.success(), "outbox {args:?} failed:\n{text}");
        text
    }
}
