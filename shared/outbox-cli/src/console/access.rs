//! Decides who may use the console.
//!
//! The printed link's token is exchanged once for a cookie and a key, and every command needs both.
//! A cookie alone is not enough, because browsers send it to every port of a host. The page keeps
//! the key in storage that only its own origin can read.
//!
//! The token expires. The cookie and the key last until the program ends.

use std::cell::RefCell;
use std::io::{self, Write};
use std::time::{Duration, SystemTime};

use hyper::HeaderMap;
use subtle::ConstantTimeEq;
use uuid::Uuid;

/// A link stays in the terminal's history, so it must expire.
pub(super) const LINK_MINUTES: u64 = 10;

pub(super) struct ConsoleAccess {
    port: u16,
    token: RefCell<Token>,
    cookie: String,
    key: String,
}

struct Token {
    secret: String,
    /// By the wall clock, because the monotonic clock stops while a laptop sleeps.
    made_at: SystemTime,
}

impl Token {
    fn new(now: SystemTime) -> Self {
        Self { secret: secret(), made_at: now }
    }

    /// Also true if the clock was set back that far.
    fn has_expired(&self, now: SystemTime) -> bool {
        let age = now.duration_since(self.made_at).unwrap_or_else(|earlier| earlier.duration());
        age >= Duration::from_mins(LINK_MINUTES)
    }
}

impl ConsoleAccess {
    pub(super) fn new(port: u16) -> Self {
        let cookie = format!("outbox-{port}={}", secret());
        Self { port, token: Token::new(SystemTime::now()).into(), cookie, key: secret() }
    }

    /// The token is in the fragment, which browsers leave out of requests.
    pub(super) fn print_link(&self, heading: &str) {
        let link = format!("http://127.0.0.1:{}/#token={}", self.port, self.token.borrow().secret);
        _ = writeln!(
            io::stdout(),
            "{heading} This link signs in one browser within {LINK_MINUTES} minutes:\n  {link}"
        );
    }

    /// Uses up the token, and prints the next link. Returns the `Set-Cookie` value and the key,
    /// unless the token has expired.
    pub(super) fn sign_in(&self, token: &str, now: SystemTime) -> Option<(String, &str)> {
        if !is_same(token, &self.token.borrow().secret) {
            return None;
        }
        if self.token.replace(Token::new(now)).has_expired(now) {
            self.print_link("A browser has opened an expired link.");
            return None;
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    const LIFE: Duration = Duration::from_mins(LINK_MINUTES);

    fn token(access: &ConsoleAccess) -> (String, SystemTime) {
        let token = access.token.borrow();
        (token.secret.clone(), token.made_at)
    }

    #[test]
    fn a_link_works_once_until_it_expires() {
        let access = ConsoleAccess::new(7117);
        let (link, made_at) = token(&access);
        let last_second = made_at + LIFE - Duration::from_secs(1);
        assert!(access.sign_in(&link, last_second).is_some());
        assert!(access.sign_in(&link, last_second).is_none());
    }

    #[test]
    fn an_expired_link_is_refused_and_replaced_by_one_that_works() {
        let access = ConsoleAccess::new(7117);
        let (expired, made_at) = token(&access);
        let later = made_at + LIFE;
        assert!(access.sign_in(&expired, later).is_none());
        assert!(access.sign_in(&expired, later).is_none());
        assert!(access.sign_in(&token(&access).0, later).is_some());
    }

    #[test]
    fn setting_the_clock_back_does_not_keep_a_link_alive() {
        let access = ConsoleAccess::new(7117);
        let (link, made_at) = token(&access);
        assert!(access.sign_in(&link, made_at - LIFE).is_none());
    }

    #[test]
    fn a_wrong_token_does_not_replace_the_link() {
        let access = ConsoleAccess::new(7117);
        let before = token(&access);
        assert!(access.sign_in("guess", before.1 + LIFE).is_none());
        assert_eq!(token(&access), before);
    }
}
