//! Finds where a URL's options begin.
//!
//! People leave a `?` unescaped in a password, and an `@` in an option. A wrong guess would make a
//! part of the password the host or the database, which errors and logs show. So a URL that could
//! be read both ways is refused.

use super::options::is_known;

/// Splits `USER:PASSWORD@HOST:PORT/NAME?OPTIONS` at the `?`.
pub(super) fn at_options(address: &str) -> Result<(&str, &str), String> {
    let head = before_known_options(address)?;
    if head.matches('@').count() > 1 {
        return Err("has more than one @ (write %40 for an @ in the user or password)".to_owned());
    }
    let login_end = head.find('@').unwrap_or(0);
    Ok(match address[login_end..].find('?') {
        Some(at) => (&address[..login_end + at], &address[login_end + at + 1..]),
        None => (address, ""),
    })
}

/// The text in which an `@` ends the login. That is all before the first `?` that a known option
/// follows.
fn before_known_options(address: &str) -> Result<&str, String> {
    let is_start = |&at: &usize| address[at + 1..].split('?').take(1).any(has_known_option);
    let Some(start) = address.match_indices('?').map(|(at, _)| at).find(is_start) else {
        return Ok(address);
    };
    let (head, options) = (&address[..start], address[start + 1..].split('&'));

    // Without a colon, no password has begun that this `?` could be part of.
    let mut doubtful = options.clone().filter(|option| may_end_login(option)).peekable();
    if !head.contains(':') || doubtful.peek().is_none() {
        return Ok(head);
    }
    let is_password = |option: &str| option.starts_with("password=");
    let is_login = |option: &str| is_password(option) || option.starts_with("user=");
    let login = head.split_once('@').map(|(login, _)| login);
    if login.is_none() && !options.clone().any(is_login) {
        // The URL would have no login, so what looked like an option is part of the password.
        Ok(address)
    } else if !login.is_some_and(|login| login.contains(':')) && doubtful.all(is_password) {
        Ok(head)
    } else {
        Err("has an @ that may end the password or belong to an option (write %40 for an @ in an \
             option, and %3F for a ? in the password)"
            .to_owned())
    }
}

fn has_known_option(options: &str) -> bool {
    options.split('&').any(is_known)
}

/// Whether it has an `@` that a host and a database could follow. A CA file's path may have one, as
/// Homebrew's `openssl@3/cert.pem` does.
fn may_end_login(option: &str) -> bool {
    !option.starts_with("sslrootcert=/")
        && option.split_once('@').is_some_and(|(_, rest)| rest.contains(['/', '?']))
}
