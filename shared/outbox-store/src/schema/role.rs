//! The first four kinds of login. Programs match on them exhaustively, so new kinds go into
//! [`Login`].

use serde::{Deserialize, Serialize};

use crate::schema::rights::{Login, Right};

/// What a login is for. Unlike [`Login`], it counts a consumer as a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Claims, publishes and marks.
    Relay,
    /// Deletes dispatched messages after their retention.
    Purge,
    /// Runs operators' commands.
    Admin,
    /// Enqueues.
    Producer,
}

impl Role {
    /// See [`Login::rights`].
    pub const fn rights(self) -> &'static [Right] {
        self.login().rights()
    }

    /// See [`Login::group`].
    pub const fn group(self) -> &'static str {
        self.login().group()
    }

    /// See [`Login::as_str`].
    pub const fn as_str(self) -> &'static str {
        self.login().as_str()
    }

    const fn login(self) -> Login {
        match self {
            Self::Relay => Login::Relay,
            Self::Purge => Login::Purge,
            Self::Admin => Login::Admin,
            Self::Producer => Login::Producer,
        }
    }
}

impl From<Role> for Login {
    fn from(role: Role) -> Self {
        role.login()
    }
}

impl From<Login> for Role {
    fn from(login: Login) -> Self {
        match login {
            Login::Relay => Self::Relay,
            Login::Purge => Self::Purge,
            Login::Admin => Self::Admin,
            Login::Producer | Login::Consumer => Self::Producer,
        }
    }
}
