//! Runs each form of `forms.txt` through psql and through `outbox status`. The servers' logs show
//! where each went.

use std::collections::BTreeSet;

use outbox_tests::postgres::{self, Folder, Postgres};
use outbox_tests::tls::Authority;
use outbox_tests::{Process, Resolver, program};
use rcgen::PKCS_ECDSA_P256_SHA256;
use tokio::net::TcpListener;
use tokio::process::Command;

const FORMS: &str = include_str!("forms.txt");

const SET_UP: [&str; 6] = [
    "CREATE ROLE app LOGIN PASSWORD 'pw'",
    "CREATE ROLE \"me@corp\" LOGIN PASSWORD 'p@ss/w0rd'",
    "CREATE ROLE odd LOGIN PASSWORD 'ä @:/?#%&[]+x'",
    "CREATE ROLE raw LOGIN PASSWORD 'a?max=1#$[b]'",
    "CREATE DATABASE shop",
    "CREATE DATABASE \"my shop\"",
];

/// A URL with its variables, and the expected result for each program.
struct Form<'a> {
    given: &'a str,
    psql: &'a str,
    outbox: &'a str,
}

struct Server {
    name: &'static str,
    postgres: Postgres,
}

struct Servers {
    all: [Server; 4],
    hung: TcpListener,
    resolver: Resolver,
}

#[tokio::test]
async fn each_form_of_url_reaches_the_server_that_psql_reaches_or_is_refused_with_its_cure() {
    let (servers, forms) = (Servers::start().await, forms());
    assert!(forms.len() >= 60, "{}", forms.len());
    let mut surprises = Vec::new();
    for form in forms {
        let mut psql = psql();
        let url = servers.prepare(&mut psql, form.given);
        psql.args([&url, "-c", "SELECT 1"]);

        let mut outbox = program("outbox");
        outbox.env("OUTBOX_DATABASE_CONNECT_TIMEOUT_SECONDS", "12");
        let url = servers.prepare(&mut outbox, form.given);
        outbox.arg("status").env("DATABASE_URL", url);

        for (name, command, expected) in
            [("psql", psql, form.psql), ("outbox", outbox, form.outbox)]
        {
            let (reached, output) = servers.run(command).await;
            let is_expected = match expected.strip_prefix("fails") {
                Some(words) => {
                    let mut words = words.trim_start_matches(':').split('|').map(str::trim);
                    reached.is_empty() && words.all(|words| output.contains(words))
                }
                None => reached == expected,
            };
            if !is_expected {
                let given = form.given;
                surprises.push(format!("{given}\n  {name}: {expected}\n  but: {reached} {output}"));
            }
        }
    }
    assert!(surprises.is_empty(), "{}", surprises.join("\n"));
}

fn forms() -> Vec<Form<'static>> {
    let is_form = |line: &&str| !line.is_empty() && !line.starts_with('#');
    let mut lines = FORMS.lines().filter(is_form).map(str::trim);
    let mut forms = Vec::new();
    while let Some(given) = lines.next() {
        let (psql, outbox) = match lines.next().and_then(|line| line.split_once(": ")) {
            Some(("both", result)) if result.starts_with("fails") => ("fails", result),
            Some(("both", result)) => (result, result),
            Some(("psql", result)) => {
                (result, lines.next().and_then(|line| line.strip_prefix("outbox: ")).expect(given))
            }
            _ => panic!("no result for {given}"),
        };
        forms.push(Form { given, psql, outbox });
    }
    forms
}

/// Without the variables and files of the person who runs the tests.
fn psql() -> Command {
    let mut psql = Command::new(postgres::program("psql"));
    psql.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", "/nonexistent");
    psql.args(["--no-psqlrc", "--no-password"]);
    psql
}

impl Servers {
    async fn start() -> Self {
        let authority = Authority::new();
        let all = tokio::join!(
            Server::start("plain", "host", None),
            Server::start("standby", "host", None),
            Server::start("remote", "hostssl", Some((&authority, "db.test"))),
            Server::start("local", "host", Some((&authority, "localhost"))),
        );
        let [plain, standby, remote, local] = all.into();
        plain.postgres.folder.write("ca.pem", &authority.pem).await;
        standby.run(&["ALTER DATABASE shop SET default_transaction_read_only = on"]).await;
        Self {
            all: [plain, standby, remote, local],
            hung: TcpListener::bind("127.0.0.1:0").await.unwrap(),
            resolver: Resolver::build().await,
        }
    }

    /// Gives the command the form's variables, and returns its URL.
    fn prepare(&self, command: &mut Command, given: &str) -> String {
        let directory = self.all[0].directory();
        let mut given = given
            .replace("{dir}", &directory)
            .replace("{escaped dir}", &directory.replace('/', "%2F"))
            .replace("{hung}", &self.hung.local_addr().unwrap().port().to_string());
        for Server { name, postgres } in &self.all {
            given = given.replace(&format!("{{{name}}}"), &postgres.port.to_string());
        }
        let mut parts = given.split(" with ");
        let url = parts.next().unwrap().to_owned();
        self.resolver.serve(command.envs(parts.map(|variable| variable.split_once('=').unwrap())));
        url
    }

    /// Returns the sessions in which the command ran statements, and its output.
    async fn run(&self, command: Command) -> (String, String) {
        let known = self.all.each_ref().map(|server| server.postgres.log().len());
        let ended = Process::start(command).ended_at_last().await;
        let sessions =
            self.all.iter().zip(known).flat_map(|(server, known)| server.sessions(known));
        (sessions.collect::<Vec<_>>().join(" and "), ended.output)
    }
}

impl Server {
    /// `kind` is that of its line in `pg_hba.conf`.
    async fn start(name: &'static str, kind: &str, tls: Option<(&Authority, &str)>) -> Self {
        let folder = Folder::new().await;
        folder.initdb(&["--no-sync"]).await;
        let rules = format!("local all all trust\n{kind} all all all scram-sha-256\n");
        folder.write("data/pg_hba.conf", &rules).await;
        if let Some((authority, host)) = tls {
            let certificate = authority.certify(host, &PKCS_ECDSA_P256_SHA256);
            folder.write("data/server.crt", &certificate.certificate).await;
            folder.write("data/server.key", &certificate.key).await;
        }
        let settings = [
            "fsync=off",
            "log_connections=on",
            "log_statement=all",
            "log_line_prefix=%p|%u|%d|%h|",
            &format!("ssl={}", tls.is_some()),
            &format!("unix_socket_directories={}", folder.path("")),
        ];
        let server = Self { name, postgres: Postgres::start(folder, &settings).await };
        server.run(&SET_UP).await;
        server
    }

    /// Where its socket is.
    fn directory(&self) -> String {
        self.postgres.folder.path("").trim_end_matches('/').to_owned()
    }

    async fn run(&self, statements: &[&str]) {
        let mut psql = psql();
        psql.args(["-h", &self.directory(), "-p", &self.postgres.port.to_string()]);
        psql.args(["-U", "postgres", "-v", "ON_ERROR_STOP=1"]);
        psql.args(statements.iter().flat_map(|statement| ["-c", statement]));
        let output = psql.output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// Each as `SERVER USER DATABASE WAY`, from that byte of the log on. Asking whether the server
    /// is writable doesn't count.
    fn sessions(&self, from: usize) -> BTreeSet<String> {
        let log = self.postgres.log();
        let (mut encrypted, mut sessions) = (BTreeSet::new(), BTreeSet::new());
        for line in log[from..].lines() {
            let fields: Vec<_> = line.splitn(5, '|').collect();
            let [pid, user, database, client, text] = fields[..] else {
                continue;
            };
            let starts = ["LOG:  statement:", "LOG:  execute", "STATEMENT:"];
            if text.contains("connection authorized") && text.contains("SSL enabled") {
                encrypted.insert(pid);
            } else if starts.iter().any(|start| text.starts_with(start))
                && !text.ends_with("SHOW transaction_read_only")
            {
                let way = match client {
                    "[local]" => "socket",
                    _ if encrypted.contains(pid) => "tls",
                    _ => "tcp",
                };
                sessions.insert(format!("{} {user} {database} {way}", self.name));
            }
        }
        sessions
    }
}
