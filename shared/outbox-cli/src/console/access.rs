//! Decides who may use the console.
//!
//! The printed link's token is exchanged once for a cookie and a key, and every command needs both. A cookie alone is not
//! enough, because browsers send it to every port of a host. The page keeps the key in storage that only its own origin can read.

use std::cell::RefCell;
use std::io::{self, Write};

use hyper::HeaderMap;
use subtle::ConstantTimeEq;
use uuid::Uuid;

pub(super) struct Access {
    port: u16,
    token: RefCell<String>,
    cookie: String,
    key: String,
}

impl Access {
    pub(super) fn new(port: u16) -> Self {
        let cookie = format!("outbox-{port}={}", secret());
        Self { port, token: secret().into(), cookie, key: secret() }
    }

    /// The token is in the fragment, which browsers leave out of requests.
    pub(super) fn print_link(&self, heading: &str) {
        let link = format!("http://127.0.0.1:{}/#token={}", self.port, self.token.borrow());
        _ = writeln!(io::stdout(), "{heading} This link signs in one browser:\n  {link}");
    }

    /// Uses up the token. Returns the `Set-Cookie` value and the key.
    pub(super) fn sign_in(&self, token: &str) -> Option<(String, &str)> {
        if !is_same(token, &self.token.borrow()) {
            return None;
        }
        self.token.replace(secret());
        self.print_link("A browser has signed in. Need another?");
        Some((format!("{}; HttpOnly; SameSite=Strict; Path=/", self.cookie), &self.key))
    }

    pub(super) fn is_signed_in(&self, headers: &HeaderMap) -> bool {
        header(headers, "cookie").split(';').any(|cookie| is_same(cookie.trim(), &self.cookie))
            && is_same(&header(headers, "outbox-key"), &self.key)
    }

    /// False for another site's name that resolves to the loopback.
    pub(super) fn is_own_host(&self, headers: &HeaderMap) -> bool {
        let host = header(headers, "host");
        let (name, port) = host.split_once(':').unwrap_or((&host, "80"));
        matches!(name, "127.0.0.1" | "localhost") && port.parse() == Ok(self.port)
    }
}

pub(super) fn is_same_origin(headers: &HeaderMap) -> bool {
    header(headers, "origin") == format!("http://{}", header(headers, "host"))
}

/// Lossy, because other local programs' cookies can hold any bytes.
fn header(headers: &HeaderMap, name: &str) -> String {
    let bytes = headers.get(name).map(hyper::header::HeaderValue::as_bytes);
    String::from_utf8_lossy(bytes.unwrap_or_default()).into_owned()
}

/// 122 random bits from the operating system.
fn secret() -> String {
    Uuid::new_v4().simple().to_string()
}

fn is_same(given: &str, secret: &str) -> bool {
    given.as_bytes().ct_eq(secret.as_bytes()).into()
}
