//! Tokens of IAM: a presigned request that RDS takes in the place of a password.
//!
//! A token is signed locally and lasts fifteen minutes, so each connection gets its own. Fetching
//! the AWS credentials that sign it can take a request to STS, so those are kept.

use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

use aws_config::{Region, SdkConfig};
use aws_credential_types::Credentials as Keys;
use aws_credential_types::provider::ProvideCredentials;
use aws_credential_types::provider::error::CredentialsError as KeysError;
use aws_sigv4::http_request::{
    SignableBody, SignableRequest, SignatureLocation, SigningError, SigningSettings, sign,
};
use aws_sigv4::sign::v4;
use aws_smithy_runtime::expiring_cache::ExpiringCache;
use tokio::sync::OnceCell;
use url::form_urlencoded::Serializer;

use crate::connect::aws::advice;
use crate::settings::Parameters;

use super::{Asked, Credentials, CredentialsError, Login};

/// The longest lifetime that RDS accepts.
const TOKEN_LIFETIME: Duration = Duration::from_mins(15);

/// The service that tokens are signed for. It differs from that of the RDS API.
const SERVICE: &str = "rds-db";

/// AWS credentials are replaced this long before they expire. A token is valid only while they are,
/// and connecting may take 50 seconds.
const MARGIN: Duration = Duration::from_mins(1);

/// How long AWS credentials are kept if they have no expiry.
const KEPT_WITHOUT_EXPIRY: Duration = Duration::from_mins(15);

/// A process has one AWS identity, so all its pools and sources share these.
static KEYS: LazyLock<KeptKeys> = LazyLock::new(KeptKeys::new);

/// The AWS credentials that were fetched last.
struct KeptKeys(ExpiringCache<Keys, KeysError>);

impl KeptKeys {
    fn new() -> Self {
        Self(ExpiringCache::new(MARGIN))
    }

    /// Callers at the same time share one fetch.
    async fn get(
        &self,
        from: &impl ProvideCredentials,
        now: SystemTime,
    ) -> Result<Keys, KeysError> {
        if let Some(keys) = self.0.yield_or_clear_if_expired(now).await {
            return Ok(keys);
        }
        let fetch = async {
            let keys = from.provide_credentials().await?;
            let expiry = keys.expiry().unwrap_or(now + KEPT_WITHOUT_EXPIRY + MARGIN);
            Ok((keys, expiry))
        };
        self.0.get_or_load(|| fetch).await
    }
}

/// Signs a token for each connection.
pub(super) struct Iam {
    /// Host and port, which are part of what is signed.
    address: String,
    /// The database's region, if its host names one.
    region: Option<Region>,
    user: String,
    aws: Arc<OnceCell<SdkConfig>>,
}

impl Iam {
    /// For the host and role of these settings, which are already checked to have one host.
    pub(super) fn new(parameters: &Parameters, aws: Arc<OnceCell<SdkConfig>>) -> Self {
        let server = parameters.servers().next();
        Self {
            address: server.map_or_default(|server| server.to_string()),
            region: server.and_then(|server| region_of(server.host)),
            user: parameters.user.clone().unwrap_or_default(),
            aws,
        }
    }

    async fn token(&self) -> Result<String, CredentialsError> {
        let aws = self.aws.get_or_init(crate::aws_config).await;
        let region = self.region.as_ref().or(aws.region()).ok_or_else(|| {
            CredentialsError::permanent(
                "cannot sign an IAM token without an AWS region; set AWS_REGION",
            )
        })?;
        let provider = aws.credentials_provider().expect("the default chain is there");
        let Ok(identity) = KEYS.get(&provider, SystemTime::now()).await else {
            let problem = format!("cannot sign an IAM token: {}", advice().await);
            return Err(CredentialsError::transient(problem));
        };
        let identity = identity.into();
        sign_token(&self.address, &self.user, region.as_ref(), &identity, SystemTime::now())
            .map_err(|error| {
                CredentialsError::permanent(format!("cannot sign an IAM token: {error}"))
            })
    }
}

impl Credentials for Iam {
    fn login(&self) -> Asked<'_, Login> {
        Box::pin(async { Ok(Login::new(&self.user, self.token().await?)) })
    }
}

/// The region in the name of an RDS endpoint. China has both orders, and a global database's
/// endpoint names no region.
fn region_of(host: &str) -> Option<Region> {
    let host = host.to_ascii_lowercase();
    let labels: Vec<&str> = host.trim_end_matches('.').trim_end_matches(".cn").split('.').collect();
    match labels[..] {
        [.., region, "rds", "amazonaws", "com"] | [.., "rds", region, "amazonaws", "com"]
            if region != "global" =>
        {
            Some(Region::new(region.to_owned()))
        }
        _ => None,
    }
}

/// `host:port/?Action=connect&DBUser=...` with its signature: a URL without its scheme.
fn sign_token(
    address: &str,
    user: &str,
    region: &str,
    identity: &aws_smithy_runtime_api::client::identity::Identity,
    now: SystemTime,
) -> Result<String, SigningError> {
    let mut settings = SigningSettings::default();
    settings.expires_in = Some(TOKEN_LIFETIME);
    settings.signature_location = SignatureLocation::QueryParams;
    let params = v4::SigningParams::builder()
        .identity(identity)
        .region(region)
        .name(SERVICE)
        .time(now)
        .settings(settings)
        .build()
        .expect("all that must be given is")
        .into();

    let unsigned = format!("{address}/?{}", query([("Action", "connect"), ("DBUser", user)]));
    let url = format!("https://{unsigned}");
    let request = SignableRequest::new("GET", url, std::iter::empty(), SignableBody::Bytes(&[]))?;
    let (signed, _) = sign(request, &params)?.into_parts();
    let signature = signed.params().iter().map(|(name, value)| (*name, value.as_ref()));
    Ok(format!("{unsigned}&{}", query(signature)))
}

/// Encodes as AWS does, with %20 for a space. An original plus is already %2B.
fn query<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    Serializer::new(String::new()).extend_pairs(pairs).finish().replace('+', "%20")
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::time::UNIX_EPOCH;

    use aws_credential_types::Credentials;
    use aws_credential_types::credential_fn::provide_credentials_fn;
    use aws_credential_types::provider::SharedCredentialsProvider;

    use super::*;

    fn token(address: &str, user: &str, session: Option<&str>, seconds: u64) -> String {
        let session = session.map(str::to_owned);
        let identity = Credentials::new("akid", "skid", session, None, "test").into();
        let now = UNIX_EPOCH + Duration::from_secs(seconds);
        sign_token(address, user, "us-east-1", &identity, now).expect("it can be signed")
    }

    /// The query's parameters, sorted, because SDKs order them differently.
    fn sorted(token: &str) -> Vec<&str> {
        let mut pairs: Vec<&str> = token.split(['?', '&']).collect();
        pairs.sort_unstable();
        pairs
    }

    /// Both expected tokens were made by botocore 1.42 (`generate_db_auth_token`), at that second.
    #[test]
    fn a_token_equals_the_one_that_botocore_signs() {
        let second = 1_796_066_582; // 2026-11-30T19:23:02Z
        let host = "prod-instance.us-east-1.rds.amazonaws.com";
        assert_eq!(
            sorted(&token(&format!("{host}:3306"), "someusername", None, second)),
            sorted(
                "prod-instance.us-east-1.rds.amazonaws.com:3306/?Action=connect&DBUser=someusername\
                 &X-Amz-Algorithm=AWS4-HMAC-SHA256\
                 &X-Amz-Credential=akid%2F20261130%2Fus-east-1%2Frds-db%2Faws4_request\
                 &X-Amz-Date=20261130T192302Z&X-Amz-SignedHeaders=host&X-Amz-Expires=900\
                 &X-Amz-Signature=6eb1bfde3855d49f664dd939d45b261abdaea3f9f17d86db5674e8ba60a0d079"
            )
        );
        assert_eq!(
            sorted(&token(&format!("{host}:5432"), "relay @1", Some("to+ke/n=="), second)),
            sorted(
                "prod-instance.us-east-1.rds.amazonaws.com:5432/?Action=connect&DBUser=relay%20%401\
                 &X-Amz-Algorithm=AWS4-HMAC-SHA256\
                 &X-Amz-Credential=akid%2F20261130%2Fus-east-1%2Frds-db%2Faws4_request\
                 &X-Amz-Date=20261130T192302Z&X-Amz-SignedHeaders=host&X-Amz-Expires=900\
                 &X-Amz-Security-Token=to%2Bke%2Fn%3D%3D\
                 &X-Amz-Signature=1b825ae7f438b71eb5b4a19ea31f422fe7a9beb1cb74c1199c8e42de031ca49a"
            )
        );
    }

    #[tokio::test]
    async fn a_token_is_signed_for_the_region_in_the_host_name_or_else_the_configured_one() {
        let keys =
            SharedCredentialsProvider::new(Credentials::new("akid", "skid", None, None, "test"));
        let aws = SdkConfig::builder().region(Region::new("eu-west-1")).credentials_provider(keys);
        let aws = Arc::new(OnceCell::from(aws.build()));
        for (host, region) in [
            ("shop.abc.us-east-2.rds.amazonaws.com", "us-east-2"),
            ("Shop.proxy-abc.US-GOV-WEST-1.rds.amazonaws.com.", "us-gov-west-1"),
            ("shop.cluster-abc.rds.cn-north-1.amazonaws.com.cn", "cn-north-1"),
            ("shop.global-abc.global.rds.amazonaws.com", "eu-west-1"),
            ("shop.us-east-2.rds.example.com", "eu-west-1"),
        ] {
            let parameters = Parameters { hosts: vec![host.to_owned()], ..Parameters::default() };
            let iam = Iam::new(&parameters, Arc::clone(&aws));
            let token = iam.token().await.expect("it can be signed");
            assert!(token.contains(&format!("%2F{region}%2Frds-db%2F")), "{token}");
        }
    }

    #[tokio::test]
    async fn aws_credentials_are_kept_until_a_minute_before_they_expire_or_else_for_15_minutes() {
        let second = |n: u64| UNIX_EPOCH + Duration::from_secs(1_796_066_582 + n);
        for (expiry, replaced_at) in [(Some(second(3_600)), 3_540), (None, 900)] {
            let (kept, n_fetches) = (KeptKeys::new(), AtomicU32::new(0));
            let provider = provide_credentials_fn(|| {
                n_fetches.fetch_add(1, Ordering::SeqCst);
                ready(Ok(Credentials::new("akid", "skid", None, expiry, "test")))
            });
            for (now, expected) in [(0, 1), (replaced_at - 1, 1), (replaced_at, 2)] {
                kept.get(&provider, second(now)).await.expect("the provider has some");
                assert_eq!(n_fetches.load(Ordering::SeqCst), expected, "{expiry:?} at {now}");
            }
        }
    }

    #[test]
    fn a_token_is_valid_for_fifteen_minutes_from_when_it_is_signed() {
        let [early, late] =
            [0, 1_200].map(|later| token("db:5432", "u", None, 1_796_066_582 + later));
        assert!(early.contains("X-Amz-Date=20261130T192302Z"), "{early}");
        assert!(late.contains("X-Amz-Date=20261130T194302Z"), "{late}");
        assert!(early.contains("X-Amz-Expires=900") && late.contains("X-Amz-Expires=900"));
    }
}
