//! The server of `outbox ui`, over HTTP. `tests/browser` tests its pages.

use outbox_tests::{Database, Process, eventually};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;

use super::command;

/// A running console, and one browser that has signed in.
pub(super) struct Console {
    _process: Process,
    host: String,
    /// The headers that the browser adds to its commands.
    credentials: String,
    pub(super) session: Value,
}

impl Console {
    pub(super) async fn start(mut outbox_ui: Command) -> Self {
        outbox_ui.args(["--port", "0"]);
        let process = Process::start(outbox_ui);
        let link = eventually("the link", || async {
            let output = process.output();
            Some(output.split_once("http://")?.1.split_once('\n')?.0.to_owned())
        })
        .await;
        let (host, token) = link.split_once("/#token=").unwrap();
        let (head, session) = post(host, "/sign-in", "", &json!({ "token": token })).await;
        let cookie = head.split_once("set-cookie: ").unwrap().1.split_once(';').unwrap().0;
        let key = session["key"].as_str().unwrap();
        let credentials = format!("cookie: {cookie}\r\noutbox-key: {key}\r\n");
        Self { _process: process, host: host.to_owned(), credentials, session }
    }

    /// Returns the HTTP status and the reply.
    pub(super) async fn send(&self, request: &Value) -> (u16, Value) {
        let (head, reply) = post(&self.host, "/command", &self.credentials, request).await;
        (head.split(' ').nth(1).unwrap().parse().unwrap(), reply)
    }

    pub(super) async fn assert_refuses(&self, request: &Value, status: u16, expected: &str) {
        let (found, reply) = self.send(request).await;
        assert_eq!(found, status, "{request}: {reply}");
        assert!(reply["error"].as_str().unwrap().contains(expected), "{request}: {reply}");
    }
}

/// Returns the response's head and body.
async fn post(host: &str, path: &str, headers: &str, body: &Value) -> (String, Value) {
    let body = body.to_string();
    let request = format!(
        "POST {path} HTTP/1.1\r\nhost: {host}\r\norigin: http://{host}\r\nconnection: close\r\n\
         {headers}content-length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(host).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), serde_json::from_str(body).unwrap())
}

#[tokio::test]
async fn an_invalid_command_gets_400_from_a_normal_and_a_read_only_console() {
    let db = Database::fresh().await;
    let erase = json!({"command": "erase", "group": "ada", "dry_run": true});
    let state = crate::operations::console::query(&db.store(), erase).await;
    let end_erase = json!({"command": "end_erase", "erase": {}, "state": state, "end": "complete"});
    for args in [&["ui"][..], &["ui", "--read-only"]] {
        let console = Console::start(command(&db.url(), args)).await;
        for (request, expected) in [
            (json!({"command": "stats"}), "`stats`"),
            (json!({"command": "migrate"}), "outbox migrate"),
            (end_erase.clone(), "whole erasures"),
            (json!({"command": "migrate", "check": true}), "outbox migrate"),
            (json!(["tail_start"]), "array"),
            (json!({"command": "dead", "destination": "a\0"}), "\"destination\" has a NUL"),
            (json!({"command": "pause", "reason": "\0"}), "\"reason\" has a NUL"),
        ] {
            console.assert_refuses(&request, 400, expected).await;
        }
    }
}

#[tokio::test]
async fn a_read_only_console_runs_a_dry_run_and_refuses_every_change() {
    let db = Database::fresh().await;
    let console = Console::start(command(&db.url(), &["ui", "--read-only"])).await;
    assert_eq!(console.session["read_only"], true);
    for verb in ["redrive", "discard", "pause", "resume"] {
        console.assert_refuses(&json!({"command": verb, "reason": "r"}), 403, "--read-only").await;
    }
    let (status, preview) =
        console.send(&json!({"command": "redrive", "all": true, "dry_run": true})).await;
    assert_eq!((status, &preview["matched"]), (200, &json!(0)), "{preview}");
}
