//! What the stores of a pool remember about each of its connections.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant, SystemTime};

use deadpool_postgres::{Object, StatementCache};

/// A connection prepares statements once it was used this often. One that serves a single short run
/// would never use them again.
const USES_BEFORE_PREPARING: usize = 10;

/// Testing a pooler prepares a statement, for which RDS Proxy may pin the connection. So a failed
/// test isn't repeated at once.
const BETWEEN_POOLER_TESTS: Duration = Duration::from_mins(10);

/// The state of one connection.
#[derive(Clone, Copy, Default)]
pub(super) struct Session {
    /// Whether it is likely to run the same statements many times.
    pub(super) is_busy: bool,
    /// `None` until it is needed.
    pub(super) route: Option<Route>,
    /// Whether the settings of prepared statements are in force for the whole session.
    pub(super) has_settings: bool,
    /// By the wall clock, because the monotonic one may stand still in a frozen function.
    pub(super) used_at: Option<SystemTime>,
}

/// What lies between a connection and the server. `route.rs` finds that out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// The connection has one session of the server to itself.
    Direct,
    /// The user says that it has, behind a pooler or gateway.
    SessionPooler,
    /// A pooler remembers each client's statements, and prepares them in whichever session it lends
    /// out.
    TrackingPooler,
    /// A statement's name may be unknown to the next session, or mean another client's statement
    /// there.
    OtherPooler,
}

/// The state of `OUTBOX_SESSION_POOLER`, which `session_pooler.rs` tests.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum SessionPooler {
    #[default]
    NotDeclared,
    Declared,
    Confirmed,
    Refuted,
}

#[derive(Default)]
pub(crate) struct Sessions(Mutex<Known>);

#[derive(Default)]
struct Known {
    connections: Vec<Connection>,
    /// Whether the connections that closed last were used often. A pool replaces its connections
    /// twice a minute.
    were_busy: bool,
    pooler_failed_at: Option<Instant>,
    session_pooler: SessionPooler,
}

struct Connection {
    /// Each connection has its own cache, which ends with it.
    identity: Weak<StatementCache>,
    n_uses: usize,
    session: Session,
}

impl Sessions {
    pub(super) fn load(&self, object: &Object) -> Session {
        let mut known = self.known();
        let closed = known.connections.extract_if(.., |it| it.identity.strong_count() == 0);
        if let Some(n_uses) = closed.map(|it| it.n_uses).max() {
            known.were_busy = n_uses >= USES_BEFORE_PREPARING;
        }
        let new = Session { is_busy: known.were_busy, ..Session::default() };
        let mut session = known.find(object).map_or(new, |it| it.session);
        session.is_busy |= Object::metrics(object).recycle_count >= USES_BEFORE_PREPARING;
        session
    }

    pub(super) fn save(&self, object: &Object, session: Session) {
        let identity = Arc::downgrade(&object.statement_cache);
        let saved = Connection { identity, n_uses: Object::metrics(object).recycle_count, session };
        let mut known = self.known();
        match known.find(object) {
            Some(connection) => *connection = saved,
            None => known.connections.push(saved),
        }
    }

    pub(super) fn may_test_pooler(&self) -> bool {
        self.known().pooler_failed_at.is_none_or(|it| it.elapsed() >= BETWEEN_POOLER_TESTS)
    }

    pub(super) fn note_failed_pooler_test(&self) {
        self.known().pooler_failed_at = Some(Instant::now());
    }

    pub(super) fn session_pooler(&self) -> SessionPooler {
        self.known().session_pooler
    }

    pub(super) fn set_session_pooler(&self, session_pooler: SessionPooler) {
        self.known().session_pooler = session_pooler;
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Known {
    fn find(&mut self, object: &Object) -> Option<&mut Connection> {
        let identity = Arc::as_ptr(&object.statement_cache);
        self.connections.iter_mut().find(|it| it.identity.as_ptr() == identity)
    }
}
