//! How the role signs in, and which other settings go with that.

use crate::settings::parameters::Parameters;
use crate::settings::reader::Reader;
use crate::settings::setting::Setting;
use crate::settings::table;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Auth {
    /// With the password of the settings, or with none.
    Password,
    /// With a token of IAM, signed for each connection.
    Iam,
    /// With what a secret of Secrets Manager holds.
    Secret { arn: String },
}

impl Auth {
    pub(super) fn read(reader: &mut Reader) -> Self {
        let arn = reader.text(&table::DATABASE_SECRET_ARN).map(str::to_owned);
        let auth = match reader.word(&table::DATABASE_AUTH) {
            "iam" => Self::Iam,
            "secret" => Self::Secret { arn: arn.clone().unwrap_or_default() },
            _ => Self::Password,
        };

        match (&auth, &arn) {
            (Self::Secret { .. }, None) => {
                let problem = "is not set, but OUTBOX_DATABASE_AUTH=secret needs it";
                reader.require(&table::DATABASE_SECRET_ARN, problem);
            }
            (Self::Secret { .. }, Some(arn)) if !is_arn(arn) => {
                reader.refuse(&table::DATABASE_SECRET_ARN, "is not a Secrets Manager ARN");
            }
            (Self::Password | Self::Iam, Some(_)) => {
                let problem = "conflicts with OUTBOX_DATABASE_SECRET_ARN (set OUTBOX_DATABASE_AUTH=secret, or unset the ARN)";
                reader.refuse(&table::DATABASE_AUTH, problem);
            }
            _ => {}
        }

        if auth != Self::Password && reader.text(&table::DATABASE_PASSWORD).is_some() {
            let problem =
                format!("conflicts with OUTBOX_DATABASE_AUTH={} (unset the password)", auth.word());
            reader.refuse(&table::DATABASE_PASSWORD, &problem);
        }
        auth
    }

    fn word(&self) -> &'static str {
        match self {
            Self::Password => "password",
            Self::Iam => "iam",
            Self::Secret { .. } => "secret",
        }
    }

    /// Whether a secret may supply the host, port, database and user.
    pub(super) fn may_name_place(&self) -> bool {
        matches!(self, Self::Secret { .. })
    }

    /// Refuses a URL with a password, unless the login uses one.
    pub(super) fn check_url(&self, reader: &mut Reader, setting: &Setting, given: &Parameters) {
        if *self != Self::Password && given.password.is_some() {
            let problem = format!(
                "contains a password, which conflicts with OUTBOX_DATABASE_AUTH={} (remove the \
                 password)",
                self.word()
            );
            reader.refuse(setting, &problem);
        }
        self.check_host(reader, setting, given);
    }

    /// A token is signed for one host and port.
    pub(super) fn check_host(&self, reader: &mut Reader, setting: &Setting, given: &Parameters) {
        let is_one = given.hosts.len() <= 1 && !given.servers().any(|server| server.is_socket());
        if *self == Self::Iam && !is_one {
            let problem = "must name exactly one TCP host when OUTBOX_DATABASE_AUTH=iam";
            reader.refuse(setting, problem);
        }
    }
}

/// `arn:PARTITION:secretsmanager:REGION:ACCOUNT:secret:NAME`
pub(super) fn is_arn(text: &str) -> bool {
    let parts: Vec<&str> = text.splitn(7, ':').collect();
    matches!(parts[..], ["arn", _, "secretsmanager", _, _, "secret", name] if !name.is_empty())
}
