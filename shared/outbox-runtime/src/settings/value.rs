//! Removes the quotes, spaces and line ends that tools add to values, and checks names.

/// Postgres cuts off longer names.
pub(super) const MAX_NAME_BYTES: usize = 63;

/// Whether it can name a login, database or schema.
pub(super) fn is_identifier(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len()) && !may_hold_secret(name)
}

/// Whether a name looks like JSON, `KEY=VALUE`, a URL or `USER:PASSWORD@HOST`. Our errors and the
/// server's log show names, so such a one is refused wherever it comes from.
pub(crate) fn may_hold_secret(name: &str) -> bool {
    let follows =
        |first, second| name.split_once(first).is_some_and(|(_, rest)| rest.contains(second));
    name.contains('=') || name.contains("://") || follows('{', ':') || follows(':', '@')
}

/// A value without surrounding spaces, line ends and quotes. `docker --env-file` keeps quotes,
/// `echo` adds a line feed, and Windows editors add a carriage return or a byte order mark.
pub(crate) fn unwrapped(value: &str) -> &str {
    let value = trimmed(value);
    let inner = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    inner('"').or_else(|| inner('\'')).map_or(value, trimmed)
}

fn trimmed(value: &str) -> &str {
    value.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}')
}

/// Removes only a password's line end, because spaces and quotes may be part of it.
pub(crate) fn without_line_end(password: &str) -> &str {
    password.trim_end_matches(['\r', '\n'])
}

/// What Kubernetes sets in each pod beside a service whose name begins with `outbox`:
/// `OUTBOX_SERVICE_HOST`, `OUTBOX_PORT=tcp://10.0.0.1:80`, `OUTBOX_PORT_80_TCP_ADDR`.
pub(super) fn is_of_kubernetes(name: &str, value: &str) -> bool {
    let is_address = ["tcp://", "udp://", "sctp://"].iter().any(|start| value.starts_with(start));
    let is_part = ["_TCP_", "_UDP_", "_SCTP_"].iter().any(|protocol| name.contains(protocol));
    name.contains("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || (name.contains("_PORT") && (is_address || is_part))
}
